"""One run of a transaction: it reads a snapshot, records what it has read, and keeps its writes until the commit."""

import inspect
from collections.abc import Callable, Coroutine, Iterable
from typing import NamedTuple

from . import _tracing as tracing
from . import _values as values
from ._errors import ConflictError, Error, InvalidError, TooLargeError
from ._reader import Reader, Stored
from ._values import Batch, Data, Entry, Range, encode

# A transaction that writes may have MAX_ITEMS writes with MAX_BYTES, and as many keys and ranges that it has read.
MAX_ITEMS, MAX_BYTES = 100_000, 8 << 20
LIMITS = f"at most {MAX_ITEMS} keys with {MAX_BYTES >> 20} MiB"


def plain_hook[T](hook: Callable[[T], object]) -> Callable[[T], object]:
    if inspect.iscoroutinefunction(hook):
        raise InvalidError("a hook is never awaited, so it must not be async: let a plain function start a task")
    return hook


class Write(NamedTuple):
    """A write puts its value, or applies its operations to the stored integer. Without either, it deletes the key."""

    value: bytes | None = None
    operations: tuple[tuple[str, int], ...] = ()
    expiry: dict[str, str] | None = None

    def over(self, key: bytes, stored: bytes | None) -> bytes | None:
        for op, by in self.operations:
            stored = values.compute(key, stored, op, by)
        return stored if self.operations else self.value

    def then(self, key: bytes, op: str, by: int) -> Write:
        """Returns the write with the effect of this write and a later operation."""
        if not self.operations:
            return self._replace(value=values.compute(key, self.value, op, by))
        *earlier, (last, last_by) = self.operations
        if last != op:
            return Write(operations=(*self.operations, (op, by)))
        return Write(operations=(*earlier, (op, values.int64(values.OPERATIONS[op](last_by, by), key))))

    def op(self, key: bytes) -> dict[str, str]:
        if self.operations:
            [(op, by)] = self.operations
            return {"op": op, "key": encode(key), "by": str(by)}
        if self.value is None:
            return {"op": "delete", "key": encode(key)}
        return {"op": "put", "key": encode(key), "value": encode(self.value), **(self.expiry or {})}


class Run:
    """Each call that the user's function makes on tx is a step, which runs in a with block of its Run."""

    def __init__(self, reader: Reader, attempt: int = 1) -> None:
        self.reader, self.attempt = reader, attempt
        self.writes: dict[bytes, Write] = {}
        self.deleting: list[Range] = []
        """The ranges whose deletion still looks for the stored keys. Only later writes have keys in them."""
        self.ranges: list[Range] = []
        self._keys: set[bytes] = set()
        self.leases: set[str] = set()
        self.acks: list[str] = []
        self.commit_hooks: list[Callable[[int], object]] = []
        self._error: Error | None = None
        self._closed, self.open_steps = False, 0

    def __enter__(self) -> None:
        if self._closed:
            self._error = InvalidError("the transaction has ended: use it only inside its function or block")
        self.check()
        self.open_steps += 1

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        """Makes an error permanent. A function that ignores a failed read or write must not commit the rest."""
        self.open_steps -= 1
        if isinstance(error, Error):
            self._error = self._error or error

    def check(self) -> None:
        if self._error:
            raise self._error

    def close(self) -> None:
        self._closed = True

    async def finish(self) -> None:
        """Closes the run, and raises an error if its function has left work that could lead to more writes."""
        self.check()
        self.close()
        await self.reader.scope.runtime.let_others_run()  # a task that the function has made takes its first step
        if self.open_steps or self._error:
            raise InvalidError("the function has returned too early: await each read, fence and task that uses tx")

    async def timestamp(self) -> int:
        with self:
            return await self.reader.timestamp()

    def get(self, key: Data, conflicts: bool) -> Coroutine[None, None, bytes | None]:
        return self._read([key], conflicts, lambda _, found: found[0].value)

    def get_many(self, keys: Iterable[Data], conflicts: bool) -> Coroutine[None, None, list[bytes | None]]:
        return self._read(keys, conflicts, lambda _, found: [stored.value for stored in found])

    def get_entry(self, key: Data, conflicts: bool) -> Coroutine[None, None, Entry | None]:
        def entry(keys: list[bytes], found: list[Stored]) -> Entry | None:
            [(value, version)] = found
            return None if value is None else Entry(keys[0], value, version)

        return self._read([key], conflicts, entry)

    def _read[T](
        self, keys: Iterable[Data], conflicts: bool, result: Callable[[list[bytes], list[Stored]], T]
    ) -> Coroutine[None, None, T]:
        """Looks at the own writes at once. A coroutine begins only when it is awaited, and would see later writes."""

        async def read() -> T:
            with self:
                needed = [key for key in dict.fromkeys(wanted) if key not in own or own[key].operations]
                if conflicts:
                    self._keys.update(needed)
                found = await self.reader.get(needed)
                for key, write in own.items():
                    found[key] = Stored(write.over(key, found[key].value if key in found else None))
                return result(wanted, [found[key] for key in wanted])

        with self:
            if isinstance(keys, Data):
                raise InvalidError("get_many takes a list of keys")
            wanted = [values.to_key(key) for key in keys]
            own = {key: write for key in wanted if (write := self._own(key))}
        return read()

    def _own(self, key: bytes) -> Write | None:
        if self.deleting and key not in self.writes and any(key in keys for keys in self.deleting):
            return Write()
        return self.writes.get(key)

    def put(self, key: Data, value: Data, ttl: int | None, lease: str | None) -> None:
        with self:
            key, value = values.to_key(key), values.to_bytes(value)
            if ttl is not None and lease is not None:
                raise InvalidError("a put can have a lease or a ttl, not both")
            expiry = None if ttl is None else {"ttl": values.to_seconds(ttl)}
            if lease:
                expiry = {"lease": lease}
                self.leases.add(lease)
            self._write(key, Write(value, expiry=expiry))

    def delete(self, key: Data) -> None:
        with self:
            self._write(values.to_key(key), Write())

    def compute(self, key: Data, op: str, n: int) -> None:
        with self:
            key = values.to_key(key)
            n, earlier = values.int64(n, key), self._own(key)
            self._write(key, earlier.then(key, op, n) if earlier else Write(operations=((op, n),)))

    def _write(self, key: bytes, write: Write) -> None:
        self.writes[key] = write
        if len(self.writes) > MAX_ITEMS:
            raise TooLargeError(f"a transaction may write {LIMITS}: divide it")

    def ack(self, batch: Batch) -> None:
        with self:
            if not isinstance(batch, Batch) or not batch.cursor:
                raise InvalidError("only a batch of a watch with a name can be acknowledged")
            self.acks.append(batch.cursor)

    def on_commit(self, hook: Callable[[int], object]) -> None:
        with self:
            self.commit_hooks.append(plain_hook(hook))

    async def commit(self) -> int:
        """Returns the timestamp of the commit, or of the snapshot if there is nothing to write."""
        if not self.writes and not self.acks:
            return await self.reader.timestamp()
        await self._resolve_mixed_operations()
        self._check_limits()
        await self.reader.timestamp()
        self.check()
        read = {"keys": [encode(key) for key in self._keys], "ranges": [r.fields() for r in self.ranges]}
        ops = [write.op(key) for key, write in self.writes.items()]
        fields = {"transaction": self.reader.transaction, "retry": self.attempt > 1, "read": read, "ops": ops}
        acks = {"acks": self.acks} if self.acks else {}
        try:
            with tracing.span("commit"):
                return await self.reader.gateways.commit({**fields, **acks}, self.reader.scope)
        except ConflictError as error:
            error.range = next(((r.start, r.end) for r in self.ranges if error.key and error.key in r), None)
            raise

    async def _resolve_mixed_operations(self) -> None:
        """A commit has one operation for each key, so an add and a max of one key become a read, and the max or
        the min that leads to their result. A put of that result would make the key permanent.
        """
        mixed = [key for key, write in self.writes.items() if len(write.operations) > 1]
        self._keys.update(mixed)
        for key, stored in (await self.reader.get(mixed)).items():
            result = int(self.writes[key].over(key, stored.value) or 0)
            self.writes[key] = Write(operations=(("min" if result < int(stored.value or 0) else "max", result),))

    def _check_limits(self) -> None:
        if sum(len(key) + len(write.value or b"") for key, write in self.writes.items()) > MAX_BYTES:
            raise TooLargeError(f"a transaction may write {LIMITS}, values included: divide it")
        read = sum(map(len, self._keys)) + sum(len(r.start) + len(r.end) for r in self.ranges)
        if len(self._keys) + len(self.ranges) > MAX_ITEMS or read > MAX_BYTES:
            raise TooLargeError(f"a transaction that writes may read {LIMITS}: scan a range, which counts once")
