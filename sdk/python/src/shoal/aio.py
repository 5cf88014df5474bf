"""The interface of package shoal for asyncio. The blocking classes of the same names document each method.

A task that is cancelled during a commit does not learn its outcome, as after UndeterminedError.
"""

import contextlib
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Self, TypeVar

from . import _core
from ._gateways import Gateways
from ._runtime import Tasks
from ._transaction import Run
from ._values import Batch, Data, Row

__all__ = ["DB", "Lease", "Lock", "Snapshot", "Transaction", "connect"]

T = TypeVar("T")


def connect(
    urls: str | Sequence[str],
    *,
    keyspace: str | None = None,
    token: str | None = None,
    tls: ssl.SSLContext | None = None,
    timeout: float = 30,
) -> "DB":
    """Returns a DB for the tasks of one event loop. The arguments are those of shoal.connect."""
    return DB(_core.Core(Gateways(Tasks, urls, keyspace, token, tls, timeout)))


class Snapshot:
    """The keys at one moment. Its reads may run concurrently."""

    def __init__(self, run: Run) -> None:
        self._run = run

    async def timestamp(self) -> int:
        return await self._run.timestamp()

    async def get(self, key: Data) -> bytes | None:
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        return [stored.value for stored in await self._run.get(keys)]

    def scan(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", reverse: bool = False, limit: int | None = None
    ) -> AsyncGenerator[Row, None]:
        return self._run.scan(prefix, start, end, reverse, limit)


class Transaction(Snapshot):
    """A snapshot with writes. They stay in memory until the commit, so they are not awaited."""

    def put(self, key: Data, value: Data, *, ttl: int | None = None, lease: "Lease | None" = None) -> None:
        self._run.put(key, value, ttl, lease.id if lease else None)

    def delete(self, key: Data) -> None:
        self._run.delete(key)

    def add(self, key: Data, n: int = 1) -> None:
        self._run.add(key, n)

    def fence(self, lock: "Lock") -> Coroutine[None, None, None]:
        return lock._lock.fence(self._run)


class DB:
    """A client for one keyspace."""

    def __init__(self, core: _core.Core) -> None:
        self._core = core

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self._core.close()

    async def update(self, function: Callable[[Transaction], Awaitable[T]]) -> T:
        return (await self._core.update(lambda run: function(Transaction(run))))[0]

    @contextlib.asynccontextmanager
    async def view(self, *, at: int | None = None) -> AsyncIterator[Snapshot]:
        with self._core.view(at) as run:
            yield Snapshot(run)

    async def get(self, key: Data) -> bytes | None:
        async with self.view() as snapshot:
            return await snapshot.get(key)

    def scan(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", reverse: bool = False, limit: int | None = None
    ) -> AsyncGenerator[Row, None]:
        return Run(self._core.gateways, writes=False).scan(prefix, start, end, reverse, limit)

    async def put(self, key: Data, value: Data, *, ttl: int | None = None, lease: "Lease | None" = None) -> None:
        await self._write(lambda tx: tx.put(key, value, ttl=ttl, lease=lease))

    async def delete(self, key: Data) -> None:
        await self._write(lambda tx: tx.delete(key))

    async def add(self, key: Data, n: int = 1) -> None:
        await self._write(lambda tx: tx.add(key, n))

    async def _write(self, write: Callable[[Transaction], None]) -> None:
        async def function(tx: Transaction) -> None:
            write(tx)

        await self.update(function)

    def watch(self, prefix: Data = b"", *, after: int | None = None) -> AsyncGenerator[Batch, None]:
        return self._core.watch(prefix, after)

    async def lease(self, ttl: int = 10) -> "Lease":
        return Lease(await self._core.lease(ttl))


class Lease:
    """A lease that a task renews. It ends if the event loop is blocked for too long."""

    def __init__(self, lease: _core.Lease) -> None:
        self._lease = lease
        self.id = lease.id

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._lease.leave()

    @property
    def ended(self) -> bool:
        return self._lease.has_ended()

    async def wait_ended(self, timeout: float | None = None) -> bool:
        return await self._lease.wait(timeout)

    async def revoke(self) -> None:
        await self._lease.revoke()

    async def lock(self, key: Data, *, timeout: float | None = None) -> "Lock":
        return Lock(await self._lease.lock(key, timeout))


class Lock:
    """A key that a lease holds."""

    def __init__(self, lock: _core.Lock) -> None:
        self._lock = lock
        self.token = lock.token

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._lock.leave(failed=kind is not None)

    @property
    def lost(self) -> bool:
        return self._lock.lease.has_ended()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        return await self._lock.lease.wait(timeout)

    async def release(self) -> None:
        await self._lock.release()
