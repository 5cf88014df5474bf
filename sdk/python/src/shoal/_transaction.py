"""One run of a transaction: it reads a snapshot, records what it has read, and keeps its writes until the commit."""

import collections
import contextlib
from collections.abc import AsyncGenerator, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from . import _values as values
from ._errors import Error, InvalidError, TooLargeError
from ._gateways import Gateways
from ._values import Data, Row, decode, decode_optional, encode

# A transaction that writes may have MAX_ITEMS writes with MAX_BYTES, and as many keys and ranges that it has read.
MAX_ITEMS, MAX_BYTES = 100_000, 8 << 20
MAX_BATCH = 1000
FIRST_PAGE, LARGEST_PAGE = 100, 10_000


class Write(NamedTuple):
    """A put of a value, an addition, or with neither a deletion."""

    value: bytes | None = None
    by: int | None = None
    expiry: dict[str, str] | None = None

    def over(self, key: bytes, stored: bytes | None) -> bytes | None:
        return self.value if self.by is None else values.add(key, stored, self.by)

    def op(self, key: bytes) -> dict[str, str]:
        if self.by is not None:
            return {"op": "add", "key": encode(key), "by": str(self.by)}
        if self.value is None:
            return {"op": "delete", "key": encode(key)}
        return {"op": "put", "key": encode(key), "value": encode(self.value), **(self.expiry or {})}


class Stored(NamedTuple):
    value: bytes | None
    version: str | None = None


@dataclass
class Range:
    start: bytes
    end: bytes

    def fields(self) -> dict[str, str]:
        return {"start": encode(self.start), "end": encode(self.end)}

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key and (not self.end or key < self.end)


class Run:
    def __init__(self, gateways: Gateways, *, writes: bool, at: int | None = None) -> None:
        self._gateways, self._may_write, self._at = gateways, writes, at
        self._id: str | None = None
        self._beginning = gateways.runtime.mutex()
        self._error: BaseException | None = None
        self._writes: dict[bytes, Write] = {}
        self._keys: set[bytes] = set()
        self._ranges: list[Range] = []
        self.open_fences = 0

    @contextlib.contextmanager
    def step(self) -> Iterator[None]:
        """Makes an error permanent. A function that ignores a failed read or write must not commit the rest."""
        self.check()
        try:
            yield
        except Error as error:
            self._error = self._error or error
            raise

    def check(self) -> None:
        if self._error:
            raise self._error

    def close(self) -> None:
        self._error = InvalidError("the transaction has ended: use it only inside its function or block")

    async def _read(self, method: str, path: str, params: dict[str, str], body: object = None) -> dict[str, Any]:
        async with self._beginning:  # concurrent first reads must not choose different snapshots
            if self._at is None:
                begin = {} if path == "/begin" else {"begin": "true"}
                answer = await self._gateways.call(method, path, params | begin, body)
                self._id, self._at = answer.headers["Shoal-Transaction"], int(answer.headers["Shoal-Timestamp"])
                return answer.body
        if path == "/begin":
            return {}
        return (await self._gateways.call(method, path, params | {"at": str(self._at)}, body)).body

    async def timestamp(self) -> int:
        with self.step():
            await self._read("POST", "/begin", {})
            assert self._at is not None
            return self._at

    async def get(self, keys: Iterable[Data]) -> list[Stored]:
        with self.step():
            if isinstance(keys, Data):
                raise InvalidError("get_many takes a list of keys")
            wanted = [values.to_key(key) for key in keys]
            own = {key: self._writes[key] for key in wanted if key in self._writes}
            needed = [key for key in dict.fromkeys(wanted) if key not in own or own[key].by is not None]
            if self._may_write:
                self._keys.update(needed)
            found: dict[bytes, Stored] = {}
            for i in range(0, len(needed), MAX_BATCH):
                found |= await self._fetch(needed[i : i + MAX_BATCH])
            for key, write in own.items():
                found[key] = Stored(write.over(key, found[key].value if key in found else None))
            return [found[key] for key in wanted]

    async def _fetch(self, keys: list[bytes]) -> dict[bytes, Stored]:
        try:
            body = await self._read("POST", "/batch", {}, {"ops": [{"op": "get", "key": encode(key)} for key in keys]})
        except TooLargeError:  # the values do not fit into one answer
            if len(keys) == 1:
                raise
            half = len(keys) // 2
            return await self._fetch(keys[:half]) | await self._fetch(keys[half:])
        return {decode(row["key"]): Stored(decode_optional(row["value"]), row["version"]) for row in body["results"]}

    async def scan(
        self, prefix: Data, start: Data, end: Data, reverse: bool, limit: int | None
    ) -> AsyncGenerator[Row, None]:
        """Records only the part of the range that its caller has seen, before the caller sees it."""
        with self.step():
            whole = Range(*values.to_range(prefix, start, end))
            if limit is not None and limit < 0:
                raise InvalidError(f"the limit is {limit}, and must not be negative")
            if limit == 0 or whole.start not in whole:
                return
            seen, count = self._record(Range(b"\0", b"\0")), 0
            async with contextlib.aclosing(self._merge(whole, reverse, limit)) as rows:
                async for key, value in rows:
                    if value is None:
                        continue
                    seen.start, seen.end = (key, whole.end) if reverse else (whole.start, key + b"\0")
                    yield Row(key, value)
                    self.check()
                    count += 1
                    if count == limit:
                        return
            seen.start, seen.end = whole.start, whole.end

    def _record(self, read: Range) -> Range:
        if self._may_write:
            self._ranges.append(read)
        return read

    async def _merge(
        self, whole: Range, reverse: bool, limit: int | None
    ) -> AsyncGenerator[tuple[bytes, bytes | None], None]:
        """Yields the stored rows under the writes from before the scan. A deleted key has the value None."""
        own = collections.deque(sorted((w for w in self._writes.items() if w[0] in whole), reverse=reverse))
        params, size = whole.fields() | {"reverse": str(reverse).lower()}, limit or FIRST_PAGE
        while True:
            page = await self._read("GET", "/scan", params | {"limit": str(min(size, LARGEST_PAGE))})
            for row in page["rows"]:
                key, value = decode(row["key"]), decode_optional(row["value"])
                while own and (own[0][0] > key if reverse else own[0][0] < key):
                    new, write = own.popleft()
                    yield new, write.over(new, None)
                if own and own[0][0] == key:
                    value = own.popleft()[1].over(key, value)
                yield key, value
            if page["cursor"] is None:
                break
            params["cursor"], size = page["cursor"], min(4 * size, LARGEST_PAGE)
        for new, write in own:
            yield new, write.over(new, None)

    def put(self, key: Data, value: Data, ttl: int | None, lease: str | None) -> None:
        with self.step():
            key, value = values.to_key(key), values.to_bytes(value)
            if not value:
                raise InvalidError(f"the value of key {key[:100]!r} is empty: store at least one byte, or delete it")
            if ttl is not None and lease is not None:
                raise InvalidError("a put can have a lease or a ttl, not both")
            expiry = {"lease": lease} if lease else None if ttl is None else {"ttl": values.to_seconds(ttl)}
            self._writes[key] = Write(value, expiry=expiry)

    def delete(self, key: Data) -> None:
        with self.step():
            self._writes[values.to_key(key)] = Write()

    def add(self, key: Data, n: int) -> None:
        with self.step():
            key = values.to_key(key)
            n, earlier = values.int64(n, key), self._writes.get(key, Write(by=0))
            if earlier.by is None:
                self._writes[key] = Write(values.add(key, earlier.value, n))
            else:
                self._writes[key] = Write(by=values.int64(earlier.by + n, key))

    async def commit(self, retry: bool) -> int | None:
        """Returns the timestamp of the commit, or None if there is nothing to write."""
        self.check()
        if self.open_fences:
            raise InvalidError("the function has returned before its fence was checked: await tx.fence(lock)")
        if not self._writes:
            return None
        self._check_limits()
        await self.timestamp()
        self.close()
        read = {"keys": [encode(key) for key in self._keys], "ranges": [r.fields() for r in self._ranges]}
        ops = [write.op(key) for key, write in self._writes.items()]
        return await self._gateways.commit({"transaction": self._id, "retry": retry, "read": read, "ops": ops})

    def _check_limits(self) -> None:
        limits = f"at most {MAX_ITEMS} keys with {MAX_BYTES >> 20} MiB"
        written = sum(len(key) + len(write.value or b"") for key, write in self._writes.items())
        if len(self._writes) > MAX_ITEMS or written > MAX_BYTES:
            raise TooLargeError(f"a transaction may write {limits}, values included: divide it")
        read = sum(map(len, self._keys)) + sum(len(r.start) + len(r.end) for r in self._ranges)
        if len(self._keys) + len(self._ranges) > MAX_ITEMS or read > MAX_BYTES:
            raise TooLargeError(f"a transaction that writes may read {limits}: scan a range, which counts once")
