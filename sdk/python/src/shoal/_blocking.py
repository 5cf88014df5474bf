"""The interface for threads. Module aio has the same one for asyncio."""

import contextlib
import inspect
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from typing import Self, TypeVar

from . import _core
from ._errors import InvalidError
from ._gateways import Gateways
from ._runtime import Threads, finish
from ._transaction import Run
from ._values import Batch, Data, Row

T = TypeVar("T")


def iterate(items: AsyncGenerator[T, None]) -> Iterator[T]:
    try:
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield finish(anext(items))
    finally:
        finish(items.aclose())


def connect(
    urls: str | Sequence[str],
    *,
    keyspace: str | None = None,
    token: str | None = None,
    tls: ssl.SSLContext | None = None,
    timeout: float = 30,
) -> "DB":
    """Returns a DB that uses one of these gateways, and the next one after a failure. It sends no request.

    tls has the authority of the gateways, and perhaps a client certificate. timeout is the time in seconds for which
    the DB repeats a request, and for which update runs its function again.
    """
    return DB(_core.Core(Gateways(Threads, urls, keyspace, token, tls, timeout)))


class Snapshot:
    """The keys at one moment. After an error all later calls fail. It is for one thread."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def timestamp(self) -> int:
        """Returns the moment of the snapshot, for DB.view and DB.watch."""
        return finish(self._run.timestamp())

    def get(self, key: Data) -> bytes | None:
        """Returns the value of a key, or None if it is absent."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Returns the values of keys in their order, with one request for up to 1,000."""
        return [stored.value for stored in finish(self._run.get(keys))]

    def scan(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", reverse: bool = False, limit: int | None = None
    ) -> Iterator[Row]:
        """Yields the rows with a prefix, from start up to but excluding end, in the order of their keys' bytes.

        It sees the writes from before its first row. A transaction depends only on the part that it has seen.
        """
        return iterate(self._run.scan(prefix, start, end, reverse, limit))


class Transaction(Snapshot):
    """A snapshot with writes, which stay in memory until the commit. Its reads see them."""

    def put(self, key: Data, value: Data, *, ttl: int | None = None, lease: "Lease | None" = None) -> None:
        """Sets a value, which must not be empty. The key expires after ttl seconds or with a lease, or else never."""
        self._run.put(key, value, ttl, lease.id if lease else None)

    def delete(self, key: Data) -> None:
        """Deletes a key, which may be absent."""
        self._run.delete(key)

    def add(self, key: Data, n: int = 1) -> None:
        """Adds to a decimal integer of 64 bits. An absent key counts as 0. It does not read the key."""
        self._run.add(key, n)

    def fence(self, lock: "Lock") -> None:
        """Lets the transaction commit only while a lock is held. Otherwise it raises LockLostError."""
        finish(lock._lock.fence(self._run))


class DB:
    """A client for one keyspace. Threads and forked processes may share it."""

    def __init__(self, core: _core.Core) -> None:
        self._core = core

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections. Leases are no longer renewed, and expire."""
        finish(self._core.close())

    def update(self, function: Callable[[Transaction], T]) -> T:
        """Runs a function in a strictly serializable transaction, and returns its result after the commit.

        If something that it has read changes, the function runs again, so it must have no other effects. The writes
        of at most one run are applied. After any exception but UndeterminedError and KeyboardInterrupt, none are.
        """

        async def call(run: Run) -> T:
            result = function(Transaction(run))
            if inspect.iscoroutine(result):
                result.close()
                raise InvalidError("the function is async: use shoal.aio")
            return result

        return finish(self._core.update(call))[0]

    @contextlib.contextmanager
    def view(self, *, at: int | None = None) -> Iterator[Snapshot]:
        """Opens a snapshot of the present, or of an earlier timestamp. It has no conflicts, and no limit of size."""
        with self._core.view(at) as run:
            yield Snapshot(run)

    def get(self, key: Data) -> bytes | None:
        """Snapshot.get in a view of its own."""
        with self.view() as snapshot:
            return snapshot.get(key)

    def scan(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", reverse: bool = False, limit: int | None = None
    ) -> Iterator[Row]:
        """Snapshot.scan in a view of its own."""
        return iterate(Run(self._core.gateways, writes=False).scan(prefix, start, end, reverse, limit))

    def put(self, key: Data, value: Data, *, ttl: int | None = None, lease: "Lease | None" = None) -> None:
        """Transaction.put in a transaction of its own."""
        self.update(lambda tx: tx.put(key, value, ttl=ttl, lease=lease))

    def delete(self, key: Data) -> None:
        """Transaction.delete in a transaction of its own."""
        self.update(lambda tx: tx.delete(key))

    def add(self, key: Data, n: int = 1) -> None:
        """Transaction.add in a transaction of its own."""
        self.update(lambda tx: tx.add(key, n))

    def watch(self, prefix: Data = b"", *, after: int | None = None) -> Iterator[Batch]:
        """Yields each change of the keys with a prefix once, and continues through failures.

        Without after, the first batch is empty and names the present. While nothing changes, an empty batch arrives
        every ten seconds. TooOldError means that changes are missing: scan again, and watch from there.
        """
        return iterate(self._core.watch(prefix, after))

    def lease(self, ttl: int = 10) -> "Lease":
        """Makes a lease, which a thread renews. ttl should exceed the outages that it must survive, in seconds."""
        return Lease(finish(self._core.lease(ttl)))


class Lease:
    """Keeps keys and locks while its process lives. The end of a with block revokes it."""

    def __init__(self, lease: _core.Lease) -> None:
        self._lease = lease
        self.id = lease.id

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        finish(self._lease.leave())

    @property
    def ended(self) -> bool:
        """Whether the lease has ended or may end at any moment. It is true before the cluster lets it expire."""
        return self._lease.has_ended()

    def wait_ended(self, timeout: float | None = None) -> bool:
        """Waits until the lease has ended or the timeout is over, and returns ended."""
        return finish(self._lease.wait(timeout))

    def revoke(self) -> None:
        """Ends the lease, and deletes its keys and locks. After an error it expires."""
        finish(self._lease.revoke())

    def lock(self, key: Data, *, timeout: float | None = None) -> "Lock":
        """Waits until a key is absent, and writes it with the lease. It raises LockedError after the timeout.

        A lock is not reentrant. If it is unknown whether the key was written, the lease ends.
        """
        return Lock(finish(self._lease.lock(key, timeout)))


class Lock:
    """A key that a lease holds. The end of a with block releases it.

    A holder that is paused can continue beside the next one. So call Transaction.fence in each transaction.
    """

    def __init__(self, lock: _core.Lock) -> None:
        self._lock = lock
        self.token = lock.token
        """The fencing token for other systems, which is greater for each later holder."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        finish(self._lock.leave(failed=kind is not None))

    @property
    def lost(self) -> bool:
        """Whether the lock's lease has ended."""
        return self._lock.lease.has_ended()

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the lock is lost or the timeout is over, and returns lost."""
        return finish(self._lock.lease.wait(timeout))

    def release(self) -> None:
        """Deletes the key, or raises LockLostError if the lock is no longer held. Other errors end the lease."""
        finish(self._lock.release())
