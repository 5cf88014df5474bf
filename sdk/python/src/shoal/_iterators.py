"""The iterators of scans and watches.

They are no generators. An exception, a cancellation or the end of an event loop finishes a generator, and the next
loop over it would then end as if it had seen all rows.
"""

import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from typing import Any

from ._errors import InvalidError
from ._runtime import finish


class Source[T]:
    """fetch returns None at the end. interrupt makes a fetch in progress return None."""

    def __init__(self, fetch: Callable[[], Awaitable[T | None]], interrupt: Callable[[], None] = lambda: None) -> None:
        self._fetch, self._interrupt = fetch, interrupt
        self._ended, self._in_use = False, threading.Lock()

    async def _next(self) -> T | None:
        if not self._in_use.acquire(blocking=False):
            raise InvalidError("another thread or task is waiting for the next item of this scan or watch")
        try:
            item = None if self._ended else await self._fetch()
            if item is None:
                self._ended = True
            return item
        finally:
            self._in_use.release()

    def _close(self) -> None:
        self._ended = True
        self._interrupt()


class BlockingItems[T](Source[T], Iterator[T]):
    def __next__(self) -> T:
        item = finish(self._next())
        if item is None:
            raise StopIteration
        return item

    def close(self) -> None:
        """Ends the loop over the items. Another thread or a signal handler may call it."""
        self._close()


class AsyncItems[T](Source[T], AsyncGenerator[T]):
    async def asend(self, _: None) -> T:
        item = await self._next()
        if item is None:
            raise StopAsyncIteration
        return item

    async def athrow(self, error: Any, value: Any = None, _: Any = None) -> T:
        self._close()
        raise value or error
