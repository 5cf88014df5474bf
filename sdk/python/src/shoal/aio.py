"""The interface of package shoal for asyncio. The blocking classes of the same names document each method.

A task that is cancelled during a commit does not learn its outcome, as after UndeterminedError.
"""

import asyncio
import contextlib
import inspect
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Self

from . import _core, _lease, _locks, _tracing
from ._errors import Error, InvalidError
from ._gateways import MAX_REQUESTS, Gateways
from ._iterators import AsyncItems
from ._page import Page, read_page
from ._scan import Scan, delete_range
from ._tasks import Tasks
from ._transaction import Run, plain_hook
from ._values import Attempt, Batch, Data, Entry, Row
from ._watch import Watcher
from ._writes import _Writes

__all__ = ["DB", "Lease", "Lock", "Snapshot", "Transaction", "connect"]


def connect(
    urls: str | Sequence[str],
    *,
    keyspace: str | None = None,
    token: str | None = None,
    tls: ssl.SSLContext | None = None,
    timeout: float = 30,
) -> DB:
    """Returns a DB for the tasks of one event loop. The arguments are those of shoal.connect."""
    return DB(_core.Core(Gateways(Tasks(), urls, keyspace, token, tls, timeout)))


class Snapshot:
    """The keys at one moment. Its reads may run concurrently."""

    def __init__(self, run: Run, conflicts: bool = False) -> None:
        self._run, self._conflicts = run, conflicts

    async def timestamp(self) -> int:
        return await self._run.timestamp()

    def get(self, key: Data) -> Coroutine[None, None, bytes | None]:
        return self._run.get(key, self._conflicts)

    def get_many(self, keys: Iterable[Data]) -> Coroutine[None, None, list[bytes | None]]:
        return self._run.get_many(keys, self._conflicts)

    def get_entry(self, key: Data) -> Coroutine[None, None, Entry | None]:
        return self._run.get_entry(key, self._conflicts)

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> AsyncGenerator[Row]:
        scan = Scan(self._run, self._conflicts, (prefix, start, end), reverse, limit, keys_only)
        return AsyncItems(scan.next_row)

    def scan_entries(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> AsyncGenerator[Entry]:
        scan = Scan(self._run, self._conflicts, (prefix, start, end), reverse, limit, keys_only, versions=True)
        return AsyncItems(scan.next_entry)

    async def page(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        cursor: str | None = None,
        limit: int,
        reverse: bool = False,
        keys_only: bool = False,
    ) -> Page:
        return await read_page(self._run, self._conflicts, (prefix, start, end), cursor, limit, reverse, keys_only)


class Transaction(Snapshot, _Writes):
    """A snapshot with writes. They stay in memory until the commit, so they are not awaited.

    Gets, writes and delete_range take effect in the order of their calls, whenever they are awaited.
    """

    def snapshot(self) -> Snapshot:
        return Snapshot(self._run)

    def delete_range(self, prefix: Data = b"", *, start: Data = b"", end: Data = b"") -> Coroutine[None, None, None]:
        return delete_range(self._run, prefix, start, end)

    def fence(self, lock: Lock) -> Coroutine[None, None, None]:
        return lock._lock.fence(self._run)


class DB:
    """A client for one keyspace."""

    def __init__(self, core: _core.Core) -> None:
        self._core, self._beginning = core, asyncio.Semaphore(MAX_REQUESTS)

    async def _pace(self) -> None:
        """Spreads the beginnings of a large gather over many rounds of the event loop, so renewals run between them."""
        async with self._beginning:
            await asyncio.sleep(0)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self._core.gateways.close()

    async def update[T](self, function: Callable[[Transaction], Awaitable[T]], *, timeout: float | None = None) -> T:

        async def call(run: Run) -> T:
            tx = Transaction(run, conflicts=True)
            running = function(tx)
            if not inspect.isawaitable(running):
                raise InvalidError("the function of shoal.aio's update must be async, and must not yield")
            result = await running
            _core.check_result(result, tx, "await it")
            return result

        await self._pace()
        return await self._core.update(call, timeout)

    def on_attempt(self, hook: Callable[[Attempt], object]) -> None:
        self._core.attempt_hooks.append(plain_hook(hook))

    @contextlib.asynccontextmanager
    async def view(
        self, *, at: int | None = None, stale: bool | float = False, hold: bool = False, timeout: float | None = None
    ) -> AsyncIterator[Snapshot]:
        await self._pace()
        run = self._core.snapshot(timeout, at, stale)
        with _tracing.span("view"), contextlib.closing(run), contextlib.ExitStack() as cleanup:
            if hold:
                cleanup.callback(await self._core.hold(run))
            yield Snapshot(run)
            run.check()

    async def now(self, *, timeout: float | None = None) -> int:
        return await self._core.snapshot(timeout).timestamp()

    async def get(self, key: Data, *, timeout: float | None = None) -> bytes | None:
        await self._pace()
        return await Snapshot(self._core.snapshot(timeout)).get(key)

    async def get_many(self, keys: Iterable[Data], *, timeout: float | None = None) -> list[bytes | None]:
        await self._pace()
        return await Snapshot(self._core.snapshot(timeout)).get_many(keys)

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> AsyncGenerator[Row]:
        snapshot = Snapshot(self._core.snapshot(timeout))
        return snapshot.scan(prefix, start=start, end=end, reverse=reverse, limit=limit, keys_only=keys_only)

    async def page(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        cursor: str | None = None,
        limit: int,
        reverse: bool = False,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> Page:
        await self._pace()
        run = self._core.snapshot(timeout)
        return await read_page(run, False, (prefix, start, end), cursor, limit, reverse, keys_only)

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: int | None = None,
        lease: Lease | None = None,
        timeout: float | None = None,
    ) -> None:
        await self._write(lambda tx: tx.put(key, value, ttl=ttl, lease=lease), timeout)

    async def delete(self, key: Data, *, timeout: float | None = None) -> None:
        await self._write(lambda tx: tx.delete(key), timeout)

    async def add(self, key: Data, n: int = 1, *, timeout: float | None = None) -> None:
        await self._write(lambda tx: tx.add(key, n), timeout)

    async def _write(self, write: Callable[[Transaction], None], timeout: float | None) -> None:
        async def function(tx: Transaction) -> None:
            write(tx)

        await self.update(function, timeout=timeout)

    async def add_with_ttl(self, key: Data, n: int, ttl: int, *, timeout: float | None = None) -> int:
        await self._pace()
        return await self._core.add_with_ttl(key, n, ttl, timeout)

    async def delete_range(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", timeout: float | None = None
    ) -> int:
        return await self._core.delete_range(prefix, start, end, timeout)

    def watch(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        key: Data | None = None,
        after: int | None = None,
        old: bool = False,
        name: str | None = None,
        hold: int | None = None,
    ) -> AsyncGenerator[Batch]:
        watcher = Watcher(self._core.gateways, (prefix, start, end, key), after, old, name, hold)
        return AsyncItems(watcher.next_batch, watcher.close)

    async def ack(self, batch: Batch, *, timeout: float | None = None) -> None:
        async def ack(tx: Transaction) -> None:
            tx.ack(batch)

        await self.update(ack, timeout=timeout)

    async def delete_consumer(self, name: str, *, timeout: float | None = None) -> None:
        await self._core.delete_consumer(name, timeout)

    async def lease(self, ttl: int = _lease.DEFAULT_TTL, *, timeout: float | None = None) -> Lease:
        return Lease(await _lease.grant(self._core.gateways, ttl, timeout))


class Lease:
    """A lease that a task renews. It ends if the event loop is blocked for too long."""

    def __init__(self, lease: _lease.Lease) -> None:
        self._lease, self._locks = lease, _locks.Locks(lease)
        self.id = lease.id

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._lease.leave()

    @property
    def ended(self) -> bool:
        return self.reason is not None

    @property
    def reason(self) -> Error | None:
        return self._lease.reason()

    async def wait_ended(self, timeout: float | None = None) -> bool:
        return await self._lease.wait(self._lease.scope, timeout)

    async def revoke(self, *, timeout: float | None = None) -> None:
        await self._lease.revoke(timeout)

    async def lock(self, key: Data, *, timeout: float | None = None) -> Lock:
        return Lock(await self._locks.take(key, timeout))


class Lock:
    """A key that a lease holds."""

    def __init__(self, lock: _locks.Lock) -> None:
        self._lock = lock
        self.token = lock.token

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._lock.leave(failed=kind is not None)

    @property
    def lost(self) -> bool:
        return self._lock.is_lost()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        return await self._lock.wait_lost(timeout)

    async def release(self, *, timeout: float | None = None) -> None:
        await self._lock.release(timeout)
