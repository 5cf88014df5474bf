"""The Runtime of asyncio."""

import asyncio
import contextlib
import ipaddress
import socket
import ssl
from collections.abc import Coroutine
from typing import Any, cast

from ._runtime import Connection, Wakeup


class TaskWakeup:
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def wake(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        timer = asyncio.get_running_loop().call_later(seconds, self.wake)
        try:
            await self._event.wait()
        finally:
            timer.cancel()
            self._event.clear()


class TaskConnection(asyncio.Protocol):
    """asyncio's streams cannot report whether an unused connection has received bytes."""

    def __init__(self) -> None:
        self._loop, self._changed = asyncio.get_running_loop(), TaskWakeup()
        self._received: list[bytes] = []
        self._full = self._lost = False
        self._failure: Exception | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, failure: Exception | None) -> None:
        self._lost, self._failure = True, failure
        self._changed.wake()

    def data_received(self, data: bytes) -> None:
        if self._received:  # nobody is reading
            self._transport.pause_reading()
        self._received.append(data)
        self._changed.wake()

    def pause_writing(self) -> None:
        self._full = True

    def resume_writing(self) -> None:
        self._full = False
        self._changed.wake()

    async def _await_change(self, deadline: float) -> None:
        remaining = deadline - self._loop.time()
        if remaining <= 0:
            raise TimeoutError("timed out")
        await self._changed.wait(remaining)

    async def send(self, data: memoryview, timeout: float) -> None:
        if self._lost or self._transport.is_closing():
            raise ConnectionError("the connection is closed")
        self._transport.write(data)
        deadline = self._loop.time() + timeout
        while self._full and not self._lost:
            await self._await_change(deadline)

    async def receive(self, timeout: float) -> bytes:
        deadline = self._loop.time() + timeout
        while not self._received and not self._lost:
            await self._await_change(deadline)
        if not self._received and isinstance(self._failure, ssl.SSLError):
            raise self._failure
        parts, self._received = self._received, []
        if len(parts) > 1 and not self._lost:
            self._transport.resume_reading()
        return b"".join(parts)

    def is_idle(self) -> bool:
        return not self._lost and not self._received and self._loop is asyncio.get_running_loop()

    def interrupt(self) -> None:
        self.close()

    def close(self) -> None:
        if not self._lost:
            with contextlib.suppress(RuntimeError):  # the connection has outlived its event loop
                self._transport.abort()


async def resolve(host: str, port: int) -> list[tuple[str, int]]:
    with contextlib.suppress(ValueError):  # an IP address need not wait for a thread of the loop's executor
        return [(str(ipaddress.ip_address(host)), port)]
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return [(str(address[0]), int(address[1])) for *_, address in found]


async def open_connection(address: tuple[str, int], host: str, tls: ssl.SSLContext | None) -> Connection:
    loop, name = asyncio.get_running_loop(), host if tls else None
    _, connection = await loop.create_connection(TaskConnection, *address, ssl=tls, server_hostname=name)
    return connection


class Tasks:
    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, timeout: float) -> Connection:
        """Each address of the name gets half of the time that is left. uvloop has no happy_eyeballs_delay."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout
        async with asyncio.timeout_at(deadline):
            *others, last = await resolve(host, port)
            for address in others:
                try:
                    async with asyncio.timeout((deadline - clock()) / 2):
                        return await open_connection(address, host, tls)
                except ssl.SSLError:
                    raise  # the error of a later address would hide a wrong certificate
                except OSError:
                    continue
            return await open_connection(last, host, tls)

    def wakeup(self) -> Wakeup:
        return TaskWakeup()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
