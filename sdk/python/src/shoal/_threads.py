"""The Runtime of blocking calls."""

import contextlib
import os
import select
import socket
import ssl
import threading
from collections.abc import Coroutine
from typing import Any

from ._runtime import Connection, Wakeup, finish


class ThreadWakeup:
    """A lock that is free while a wake is pending.

    A signal handler may release a lock, whereas threading.Event.set could deadlock there.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # a wake is already pending
            self._lock.release()

    async def wait(self, seconds: float) -> None:
        self._lock.acquire(timeout=seconds)


class SocketConnection:
    def __init__(self, connected: socket.socket) -> None:
        self._socket, self._pid = connected, os.getpid()

    async def send(self, data: memoryview, timeout: float) -> None:
        self._socket.settimeout(timeout)
        self._socket.sendall(data)

    async def receive(self, timeout: float) -> bytes:
        self._socket.settimeout(timeout)
        return self._socket.recv(64 << 10)

    def is_idle(self) -> bool:
        if not hasattr(select, "poll"):  # Windows; elsewhere select refuses high descriptors
            return not select.select([self._socket], [], [], 0)[0]
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return not poll.poll(0)

    def interrupt(self) -> None:
        if self._pid != os.getpid():
            return
        with contextlib.suppress(OSError):
            # SSLSocket.shutdown would also drop the state of TLS, which the other thread is using.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()


class Threads:
    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, timeout: float) -> Connection:
        plain = socket.create_connection((host, port), timeout)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return SocketConnection(tls.wrap_socket(plain, server_hostname=host) if tls else plain)

    def wakeup(self) -> Wakeup:
        return ThreadWakeup()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=finish, args=[work], name="shoal lease", daemon=True).start()

    async def let_others_run(self) -> None:
        pass

    async def close(self) -> None:
        pass  # the threads end with their leases
