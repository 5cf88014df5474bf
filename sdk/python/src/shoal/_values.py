"""Keys, values and integers, with the rules of the stores."""

import binascii
import datetime
import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from ._errors import InvalidError, NotIntegerError, TooLargeError

Data = bytes | bytearray | memoryview | str
"""A key or a value. Text is stored as UTF-8."""

# No store accepts a longer key. The stores check their own limit, which is a setting.
MAX_KEY = 32 << 10
RESERVED = b"\xff\xffshoal/"
# A timestamp has the milliseconds since 1970 above a counter with this many bits.
LOGICAL_BITS = 18
OPERATIONS: dict[str, Callable[[int, int], int]] = {"add": operator.add, "max": max, "min": min}


class Row(NamedTuple):
    key: bytes
    value: bytes


class Entry(NamedTuple):
    key: bytes
    value: bytes
    version: int | None
    """The timestamp of the commit that has written the value, or None for the transaction's own write."""


class _Change(NamedTuple):
    key: bytes
    value: bytes | None
    """None if the key was deleted."""


class Change(_Change):
    """It unpacks as its key and its value."""

    timestamp: int = 0
    """The moment of the commit. Concurrent transactions may have the same one."""
    old: bytes | None = None
    """The value before the change, in a watch with old=True. None if the key was absent."""


class _Batch(NamedTuple):
    changes: list[Change]
    timestamp: int
    """A watch that begins after this moment misses no change, and repeats none."""


class Batch(_Batch):
    """The changes of whole transactions, in the order of their commits."""

    cursor: str | None = None
    """What Transaction.ack sends for a batch of a consumer."""


class Attempt(NamedTuple):
    """One run of an update's function, with its commit."""

    number: int
    duration: float
    """In seconds."""
    error: BaseException | None


@dataclass
class Range:
    """The keys from start up to end, which it excludes. An empty end means no end."""

    start: bytes
    end: bytes

    def fields(self) -> dict[str, str]:
        return {"start": encode(self.start), "end": encode(self.end)}

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key and (not self.end or key < self.end)


def timestamp_at(moment: datetime.datetime) -> int:
    """Returns the timestamp of a moment, for DB.view and DB.watch."""
    return to_timestamp(round(moment.timestamp() * 1e6) // 1000 << LOGICAL_BITS)


def time_of(timestamp: int) -> datetime.datetime:
    """Returns the moment of a timestamp on the cluster's clock, in UTC and to the millisecond."""
    return datetime.datetime.fromtimestamp((to_timestamp(timestamp) >> LOGICAL_BITS) / 1000, datetime.UTC)


def to_timestamp(timestamp: int) -> int:
    if not re.fullmatch(r"[1-9][0-9]{0,19}", str(timestamp)):
        raise InvalidError(f"{timestamp!r} is no timestamp; keep a timestamp as an int, because a float rounds it")
    return int(timestamp)


def to_bytes(data: Data) -> bytes:
    if not isinstance(data, Data):
        advice = ": pass a range as start= and end=, or use shoal.tuple.pack" if isinstance(data, tuple) else ""
        raise InvalidError(f"keys and values are bytes or str, not {type(data).__name__}{advice}")
    try:
        return data.encode() if isinstance(data, str) else bytes(data)
    except UnicodeEncodeError as error:
        raise InvalidError(f"the text has no UTF-8 form: {error}") from None


def to_bound(data: Data, longest: int = MAX_KEY + 1) -> bytes:
    """A bound may have one byte more than a key, so that a range can begin or end just after the longest key."""
    bound = to_bytes(data)
    if len(bound) > longest:
        raise TooLargeError(f"a key has {len(bound)} bytes, and no store accepts more than {MAX_KEY}")
    return bound


def to_key(data: Data) -> bytes:
    key = to_bound(data, MAX_KEY)
    if not key:
        raise InvalidError("a key is empty")
    if key.startswith(RESERVED):
        raise InvalidError(f"keys that begin with {RESERVED!r} are reserved")
    return key


def to_range(prefix: Data, start: Data, end: Data) -> Range:
    """Returns the intersection of a prefix and the range from start to end."""
    first = to_bound(prefix)
    stem = first.rstrip(b"\xff")
    after = stem and stem[:-1] + bytes([stem[-1] + 1])
    return Range(max(first, to_bound(start)), min(filter(None, [after, to_bound(end)]), default=b""))


def to_deleted_range(prefix: Data, start: Data, end: Data) -> Range:
    keys = to_range(prefix, start, end)
    if not keys.start and not keys.end:  # perhaps from a variable that is empty by mistake
        raise InvalidError(r'delete_range needs a prefix or a bound; start=b"\0" selects all keys')
    return keys


def to_seconds(ttl: float) -> str:
    if not isinstance(ttl, int | float) or not 2 <= ttl <= 365 * 24 * 3600 or ttl != int(ttl):
        raise InvalidError(f"the ttl is {ttl!r}; it must be whole seconds, from two seconds to a year")
    return f"{int(ttl)}s"


def int64(n: int, key: bytes) -> int:
    if not isinstance(n, int) or not -(2**63) <= n < 2**63:
        raise NotIntegerError(f"{n!r} is no integer of 64 bits, for key {key[:100]!r}")
    return int(n)


def compute(key: bytes, value: bytes | None, op: str, by: int) -> bytes:
    """Returns the number that a store would write. int() alone would also accept spaces and underscores."""
    if value is None:
        return b"%d" % by
    number = re.fullmatch(rb"([+-]?)0*([0-9]{1,19})", value)
    if not number:
        raise NotIntegerError(f"the value of key {key[:100]!r} is no decimal integer of 64 bits")
    return b"%d" % int64(OPERATIONS[op](int64(int(number[1] + number[2]), key), by), key)


def encode(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def decode(text: str) -> bytes:
    return binascii.a2b_base64(text)


def decode_optional(text: str | None) -> bytes | None:
    return None if text is None else decode(text)
