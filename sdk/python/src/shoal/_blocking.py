"""The interface for threads. Module aio has the same one for asyncio."""

import contextlib
import ssl
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Self

from . import _core, _lease, _locks, _tracing
from ._errors import Error
from ._gateways import Gateways
from ._iterators import BlockingItems
from ._page import Page, read_page
from ._runtime import finish
from ._scan import Scan, delete_range
from ._threads import Threads
from ._transaction import Run, plain_hook
from ._values import Attempt, Batch, Data, Entry, Row
from ._watch import Watcher
from ._writes import _Writes


def connect(
    urls: str | Sequence[str],
    *,
    keyspace: str | None = None,
    token: str | None = None,
    tls: ssl.SSLContext | None = None,
    timeout: float = 30,
) -> DB:
    """Returns a DB that uses one of these gateways, and the next one after a failure. It sends no request.

    tls has the authority of the gateways, and perhaps a client certificate. timeout is the time in seconds for which
    the DB repeats a request, and for which update runs its function again.
    """
    return DB(_core.Core(Gateways(Threads(), urls, keyspace, token, tls, timeout)))


class Snapshot:
    """The keys at one moment. After an error all later calls fail. It is for one thread."""

    def __init__(self, run: Run, conflicts: bool = False) -> None:
        self._run, self._conflicts = run, conflicts

    def timestamp(self) -> int:
        """Returns the moment of the snapshot, for DB.view and DB.watch."""
        return finish(self._run.timestamp())

    def get(self, key: Data) -> bytes | None:
        """Returns the value of a key, or None if it is absent."""
        return finish(self._run.get(key, self._conflicts))

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Returns the values of keys in their order, with one request for up to 1,000."""
        return finish(self._run.get_many(keys, self._conflicts))

    def get_entry(self, key: Data) -> Entry | None:
        """Works like get, and also returns the version of the value."""
        return finish(self._run.get_entry(key, self._conflicts))

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> Iterator[Row]:
        """Yields the rows with a prefix, from start up to but excluding end, in the order of their keys' bytes.

        It sees the writes from before its first row. A transaction depends only on the part that it has seen.
        With keys_only, all values are empty.
        """
        scan = Scan(self._run, self._conflicts, (prefix, start, end), reverse, limit, keys_only)
        return BlockingItems(scan.next_row)

    def scan_entries(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> Iterator[Entry]:
        """Works like scan, and also yields the version of each value."""
        scan = Scan(self._run, self._conflicts, (prefix, start, end), reverse, limit, keys_only, versions=True)
        return BlockingItems(scan.next_entry)

    def page(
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
        """Returns up to limit rows from a cursor on, and the cursor of the next page.

        A cursor is a position between two keys. It serves both directions, never expires, is safe in a URL, and works
        in the other clients. It contains the page's last key. One that is damaged or lies outside of the range raises
        InvalidError. A transaction depends on the page and on the row after it.
        """
        return finish(read_page(self._run, self._conflicts, (prefix, start, end), cursor, limit, reverse, keys_only))


class Transaction(Snapshot, _Writes):
    """A snapshot with writes, which stay in memory until the commit. Its reads see them."""

    def snapshot(self) -> Snapshot:
        """Returns a view of the same keys and writes whose reads cause no conflict."""
        return Snapshot(self._run)

    def delete_range(self, prefix: Data = b"", *, start: Data = b"", end: Data = b"") -> None:
        """Deletes the keys that a scan finds. Each of them counts as a write."""
        finish(delete_range(self._run, prefix, start, end))

    def fence(self, lock: Lock) -> None:
        """Lets the transaction commit only while a lock is held. Otherwise it raises LockLostError."""
        finish(lock._lock.fence(self._run))


class Watch(BlockingItems[Batch]):
    """The batches of DB.watch."""


class DB:
    """A client for one keyspace. Threads and forked processes may share it.

    The timeout of a call replaces that of the DB, and limits all its requests together. A commit that is on its way
    gets one more second, and then raises UndeterminedError.
    """

    def __init__(self, core: _core.Core) -> None:
        self._core = core

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections. Calls in progress fail. Leases are no longer renewed, and expire."""
        finish(self._core.gateways.close())

    def update[T](self, function: Callable[[Transaction], T], *, timeout: float | None = None) -> T:
        """Runs a function in a strictly serializable transaction, and returns its result after the commit.

        If something that it has read changes, the function runs again, so it must have no other effects. The writes
        of at most one run are applied. After any exception but UndeterminedError and KeyboardInterrupt, none are.
        """

        async def call(run: Run) -> T:
            tx = Transaction(run, conflicts=True)
            result = function(tx)
            _core.check_result(result, tx, "use shoal.aio for an async function")
            return result

        return finish(self._core.update(call, timeout))

    def on_attempt(self, hook: Callable[[Attempt], object]) -> None:
        """Calls a plain function after each run of an update. An exception of the hook is only logged."""
        self._core.attempt_hooks.append(plain_hook(hook))

    @contextlib.contextmanager
    def view(
        self, *, at: int | None = None, stale: bool | float = False, hold: bool = False, timeout: float | None = None
    ) -> Iterator[Snapshot]:
        """Opens a snapshot of the present, or of an earlier timestamp. It has no conflicts, and no limit of size.

        A stale snapshot is slightly old, and any replica serves it. A number limits its age in seconds.
        With hold, the view may last longer than gc's life time. That needs the right admin.
        """
        run = self._core.snapshot(timeout, at, stale)
        with _tracing.span("view"), contextlib.closing(run), contextlib.ExitStack() as cleanup:
            if hold:
                cleanup.callback(finish(self._core.hold(run)))
            yield Snapshot(run)
            run.check()

    def now(self, *, timeout: float | None = None) -> int:
        """Returns a timestamp that includes all commits so far."""
        return finish(self._core.snapshot(timeout).timestamp())

    def get(self, key: Data, *, timeout: float | None = None) -> bytes | None:
        """Snapshot.get in a view of its own."""
        return Snapshot(self._core.snapshot(timeout)).get(key)

    def get_many(self, keys: Iterable[Data], *, timeout: float | None = None) -> list[bytes | None]:
        """Snapshot.get_many in a view of its own."""
        return Snapshot(self._core.snapshot(timeout)).get_many(keys)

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
    ) -> Iterator[Row]:
        """Snapshot.scan in a view of its own."""
        snapshot = Snapshot(self._core.snapshot(timeout))
        return snapshot.scan(prefix, start=start, end=end, reverse=reverse, limit=limit, keys_only=keys_only)

    def page(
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
        """Snapshot.page in a view of its own."""
        run = self._core.snapshot(timeout)
        return finish(read_page(run, False, (prefix, start, end), cursor, limit, reverse, keys_only))

    def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: int | None = None,
        lease: Lease | None = None,
        timeout: float | None = None,
    ) -> None:
        """Transaction.put in a transaction of its own."""
        self.update(lambda tx: tx.put(key, value, ttl=ttl, lease=lease), timeout=timeout)

    def delete(self, key: Data, *, timeout: float | None = None) -> None:
        """Transaction.delete in a transaction of its own."""
        self.update(lambda tx: tx.delete(key), timeout=timeout)

    def add(self, key: Data, n: int = 1, *, timeout: float | None = None) -> None:
        """Transaction.add in a transaction of its own."""
        self.update(lambda tx: tx.add(key, n), timeout=timeout)

    def add_with_ttl(self, key: Data, n: int, ttl: int, *, timeout: float | None = None) -> int:
        """Adds to a counter, and returns the sum. A key with a TTL keeps its deadline, and any other key gets ttl."""
        return finish(self._core.add_with_ttl(key, n, ttl, timeout))

    def delete_range(
        self, prefix: Data = b"", *, start: Data = b"", end: Data = b"", timeout: float | None = None
    ) -> int:
        """Deletes any number of keys in many transactions, and returns their number. It is not atomic.

        If it fails after it has deleted some keys, it raises UndeterminedError, and can be repeated.
        """
        return finish(self._core.delete_range(prefix, start, end, timeout))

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
    ) -> Watch:
        """Yields each change of a range or of one key once, and continues through failures until it is closed.

        Without after, the first batch is empty and names the present. While nothing changes, an empty batch arrives
        every five seconds. TooOldError means that changes are missing: scan again, and watch from there.
        With old, each change has its former value.

        With a name, the watch is a consumer: it continues at the position that was acknowledged last, and fences the
        former watch of that name. Only a new consumer uses after. The first batch is empty, and no later one. hold is
        how many seconds the consumer may fall behind: by default a day, and from ten minutes to seven days.
        """
        watcher = Watcher(self._core.gateways, (prefix, start, end, key), after, old, name, hold)
        return Watch(watcher.next_batch, watcher.close)

    def ack(self, batch: Batch, *, timeout: float | None = None) -> None:
        """Transaction.ack in a transaction of its own."""
        self.update(lambda tx: tx.ack(batch), timeout=timeout)

    def delete_consumer(self, name: str, *, timeout: float | None = None) -> None:
        """Deletes the position of a consumer, which may be absent, and lets gc delete its changes."""
        finish(self._core.delete_consumer(name, timeout))

    def lease(self, ttl: int = _lease.DEFAULT_TTL, *, timeout: float | None = None) -> Lease:
        """Makes a lease, which a thread renews. ttl is seconds. The lease survives an outage of two thirds of it."""
        return Lease(finish(_lease.grant(self._core.gateways, ttl, timeout)))


class Lease:
    """Keeps keys and locks while its process lives. The end of a with block revokes it."""

    def __init__(self, lease: _lease.Lease) -> None:
        self._lease, self._locks = lease, _locks.Locks(lease)
        self.id = lease.id

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        finish(self._lease.leave())

    @property
    def ended(self) -> bool:
        """Whether the lease has ended or may end at any moment. It is true before the cluster lets it expire."""
        return self.reason is not None

    @property
    def reason(self) -> Error | None:
        """A LeaseEndedError that says why the lease has ended, or None."""
        return self._lease.reason()

    def wait_ended(self, timeout: float | None = None) -> bool:
        """Waits until the lease has ended or the timeout is over, and returns ended."""
        return finish(self._lease.wait(self._lease.scope, timeout))

    def revoke(self, *, timeout: float | None = None) -> None:
        """Ends the lease, and deletes its keys and locks. After an error it expires."""
        finish(self._lease.revoke(timeout))

    def lock(self, key: Data, *, timeout: float | None = None) -> Lock:
        """Waits until a key is absent, and writes it with the lease. It raises LockedError after the timeout.

        A silent gateway gets five more seconds. A lock is not reentrant. If a call that fails has taken the lock, the
        client releases it in the background.
        """
        return Lock(finish(self._locks.take(key, timeout)))


class Lock:
    """A key that a lease holds. The end of a with block releases it.

    A holder that is paused can continue beside the next one. So call Transaction.fence in each transaction.
    """

    def __init__(self, lock: _locks.Lock) -> None:
        self._lock = lock
        self.token = lock.token
        """The fencing token for other systems, which is greater for each later holder."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            finish(self._lock.leave(failed=kind is not None))
        except KeyboardInterrupt, SystemExit:
            self._lock.abandon()
            raise

    @property
    def lost(self) -> bool:
        """Whether the lock's lease has ended, or somebody has deleted or overwritten its key. A release is no loss."""
        return self._lock.is_lost()

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the lock is lost or the timeout is over, and returns lost."""
        return finish(self._lock.wait_lost(timeout))

    def release(self, *, timeout: float | None = None) -> None:
        """Deletes the key, or raises LockLostError. After UndeterminedError, the client continues in the background."""
        try:
            finish(self._lock.release(timeout))
        except KeyboardInterrupt, SystemExit:
            self._lock.abandon()
            raise
