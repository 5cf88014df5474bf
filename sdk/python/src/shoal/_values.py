"""Keys, values and integers, with the rules of the stores."""

import base64
import re
from typing import NamedTuple

from ._errors import InvalidError, NotIntegerError, TooLargeError

Data = bytes | bytearray | memoryview | str
"""A key or a value. Text is stored as UTF-8."""

# The stores judge shorter keys, because their limit is a setting.
MAX_KEY = 32 << 10
RESERVED = b"\xff\xffshoal/"


class Row(NamedTuple):
    key: bytes
    value: bytes


class Change(NamedTuple):
    key: bytes
    value: bytes | None
    """None if the key was deleted."""


class Batch(NamedTuple):
    """The changes of whole transactions, in the order of their commits."""

    changes: list[Change]
    timestamp: int
    """A watch that begins after this moment misses no change, and repeats none."""


def to_bytes(data: Data) -> bytes:
    if not isinstance(data, Data):
        raise InvalidError(f"keys and values are bytes or str, not {type(data).__name__}")
    try:
        return data.encode() if isinstance(data, str) else bytes(data)
    except UnicodeEncodeError as error:
        raise InvalidError(f"the text has no UTF-8 form: {error}") from None


def to_bound(data: Data) -> bytes:
    bound = to_bytes(data)
    if len(bound) > MAX_KEY:
        raise TooLargeError(f"a key has {len(bound)} bytes, and no store accepts more than {MAX_KEY}")
    return bound


def to_key(data: Data) -> bytes:
    key = to_bound(data)
    if not key:
        raise InvalidError("a key is empty")
    if key.startswith(RESERVED):
        raise InvalidError(f"keys that begin with {RESERVED!r} are reserved")
    return key


def to_range(prefix: Data, start: Data, end: Data) -> tuple[bytes, bytes]:
    """Returns the bounds of the keys that all three select. An empty end means no end."""
    first = to_bound(prefix)
    stem = first.rstrip(b"\xff")
    after = stem and stem[:-1] + bytes([stem[-1] + 1])
    return max(first, to_bound(start)), min(filter(None, [after, to_bound(end)]), default=b"")


def to_seconds(ttl: float) -> str:
    if not 2 <= ttl <= 365 * 24 * 3600 or ttl != int(ttl):
        raise InvalidError(f"the ttl is {ttl}; it must be whole seconds, from two seconds to a year")
    return f"{int(ttl)}s"


def int64(n: int, key: bytes) -> int:
    if not isinstance(n, int) or not -(2**63) <= n < 2**63:
        raise NotIntegerError(f"{n!r} is no integer of 64 bits, in an addition to key {key[:100]!r}")
    return int(n)


def add(key: bytes, value: bytes | None, by: int) -> bytes:
    """Returns the sum that a store would write. int() alone would also accept spaces and underscores."""
    number = re.fullmatch(rb"([+-]?)0*([0-9]{1,19})", value or b"0")
    if not number:
        raise NotIntegerError(f"the value of key {key[:100]!r} is no decimal integer of 64 bits")
    return b"%d" % int64(int64(int(number[1] + number[2]), key) + by, key)


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def decode(text: str) -> bytes:
    return base64.b64decode(text)


def decode_optional(text: str | None) -> bytes | None:
    return None if text is None else decode(text)
