"""What differs between blocking calls and asyncio.

All logic is written once, as coroutines on a Runtime. The coroutines of Threads block and never suspend, so
`finish` runs the logic to its end in the caller's thread. An event loop in a background thread would do the same,
but would not survive a fork.
"""

import asyncio
import contextlib
import os
import threading
import time
from collections.abc import Awaitable, Coroutine
from typing import Any, Protocol, TypeVar

import httpx

T = TypeVar("T")


class Event(Protocol):
    def set(self) -> None: ...
    async def wait(self, seconds: float) -> None: ...


class Runtime(Protocol):
    async def request(self, method: str, url: str, **options: Any) -> httpx.Response: ...
    async def sleep(self, seconds: float) -> None: ...
    async def close(self) -> None: ...
    def spawn(self, work: Coroutine[Any, Any, None]) -> None: ...
    def event(self) -> Event: ...
    def mutex(self) -> contextlib.AbstractAsyncContextManager[Any]: ...


def finish(work: Awaitable[T]) -> T:
    """Returns the result of a coroutine that runs on Threads."""
    try:
        next(work.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")


class ThreadEvent:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        self._event.wait(seconds)


class Threads:
    def __init__(self, **options: Any) -> None:
        self._options = options
        self._client, self._pid = httpx.Client(**options), os.getpid()

    def _own_client(self) -> httpx.Client:
        # A forked process that used its parent's connections would read the answers to other processes' requests.
        if self._pid != os.getpid():
            self._client = httpx.Client(**self._options)
            self._pid = os.getpid()
        return self._client

    async def request(self, method: str, url: str, **options: Any) -> httpx.Response:
        return self._own_client().request(method, url, **options)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def close(self) -> None:
        self._own_client().close()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        threading.Thread(target=finish, args=[work], name="shoal lease", daemon=True).start()

    def event(self) -> Event:
        return ThreadEvent()

    def mutex(self) -> contextlib.AbstractAsyncContextManager[Any]:
        return contextlib.nullcontext()  # it guards a transaction, which belongs to one thread


class TaskEvent:
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._event.wait()


class Tasks:
    def __init__(self, **options: Any) -> None:
        self._client = httpx.AsyncClient(**options)
        self._tasks: set[asyncio.Task[None]] = set()

    async def request(self, method: str, url: str, **options: Any) -> httpx.Response:
        return await self._client.request(method, url, **options)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._client.aclose()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def event(self) -> Event:
        return TaskEvent()

    def mutex(self) -> contextlib.AbstractAsyncContextManager[Any]:
        return asyncio.Lock()
