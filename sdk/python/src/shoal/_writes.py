"""The methods of a transaction that send no request, and so are the same for threads and asyncio."""

from collections.abc import Callable
from typing import Protocol

from ._transaction import Run
from ._values import Batch, Data


class AnyLease(Protocol):
    id: str


class _Writes:
    _run: Run

    @property
    def attempt(self) -> int:
        """The number of this run of the function, which is 1 for the first."""
        return self._run.attempt

    def put(self, key: Data, value: Data, *, ttl: int | None = None, lease: AnyLease | None = None) -> None:
        """Sets a value, which may be empty. The key expires after ttl seconds or with a lease, or else never."""
        self._run.put(key, value, ttl, lease.id if lease else None)

    def delete(self, key: Data) -> None:
        """Deletes a key, which may be absent."""
        self._run.delete(key)

    def add(self, key: Data, n: int = 1) -> None:
        """Adds to a decimal integer of 64 bits. An absent key counts as 0, and a TTL or a lease remains.

        It does not read a permanent key.
        """
        self._run.compute(key, "add", n)

    def max(self, key: Data, n: int) -> None:
        """Raises an integer to n, if it is less or absent. Like add, it does not read the key."""
        self._run.compute(key, "max", n)

    def min(self, key: Data, n: int) -> None:
        """Lowers an integer to n, if it is greater or absent. Like add, it does not read the key."""
        self._run.compute(key, "min", n)

    def on_commit(self, hook: Callable[[int], object]) -> None:
        """Calls a plain function with the commit's timestamp if this run commits, before update returns.

        Without writes, the timestamp is that of the snapshot. An exception of the hook is only logged.
        """
        self._run.on_commit(hook)

    def ack(self, batch: Batch) -> None:
        """Acknowledges a consumer's batch, and those before it, so that this transaction commits once for it.

        The commit raises FencedError if another watch has the name, and AcknowledgedError for a repetition.
        """
        self._run.ack(batch)
