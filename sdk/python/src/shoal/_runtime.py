"""What differs between blocking calls and asyncio.

All logic is written once, as coroutines on a Runtime. The coroutines of Threads block and never suspend, so
`finish` runs the logic to its end in the caller's thread. An event loop in a background thread would do the same,
but would not survive a fork.
"""

import os
import ssl
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol


class Wakeup(Protocol):
    """Wakes one waiter. If nobody waits, the next wait returns at once."""

    def wake(self) -> None: ...
    async def wait(self, seconds: float) -> None: ...


class Connection(Protocol):
    """A stream of bytes. Its methods raise OSError, which includes TimeoutError."""

    async def send(self, data: memoryview, timeout: float) -> None: ...

    async def receive(self, timeout: float) -> bytes:
        """Returns no bytes at the end of the stream."""

    def is_idle(self) -> bool:
        """Whether the peer has neither closed the connection nor sent anything."""

    def interrupt(self) -> None:
        """Ends a send or a receive of another thread or task."""

    def close(self) -> None: ...


class Runtime(Protocol):
    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None, timeout: float) -> Connection: ...
    def wakeup(self) -> Wakeup: ...
    def spawn(self, work: Coroutine[Any, Any, None]) -> None: ...
    async def let_others_run(self) -> None: ...
    async def close(self) -> None: ...


def finish[T](work: Awaitable[T]) -> T:
    """Returns the result of a coroutine that runs on Threads."""
    try:
        next(work.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")


class PerProcess[T]:
    """State that each forked process creates for itself.

    With its parent's connections, a child would read the answers to other processes' requests. In its parent's queues,
    it would wait for threads that it does not have. os.register_at_fork would miss servers that fork in C.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._by_pid: dict[int, T] = {}

    def get(self) -> T:
        pid = os.getpid()
        if pid not in self._by_pid:
            self._by_pid.setdefault(pid, self._make())  # of two threads, the first one wins
        return self._by_pid[pid]
