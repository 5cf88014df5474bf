"""Tuples as keys, in FoundationDB's format. The order of the bytes is the order of the tuples.

    key = shoal.tuple.pack("orders", "ann", 17)
    start, end = shoal.tuple.range("orders", "ann")

Elements of different types sort as None, bytes, str, tuple, int, Float32, float, bool and UUID do in this sentence.
The packages for Go and TypeScript produce the same bytes. All NaNs of a type make the same key.
"""

import math
import re
import struct
from typing import Any
from uuid import UUID

from ._errors import InvalidError
from ._values import to_bytes

__all__ = ["Element", "Float32", "pack", "range", "unpack"]


class Float32(float):
    """A float that is packed in four bytes, as Go's float32 is."""


type Element = bytes | bytearray | str | tuple[Element, ...] | int | float | bool | UUID | None

_NULL, _BYTES, _STRING, _NESTED = 0x00, 0x01, 0x02, 0x05
_LONG_NEGATIVE, _ZERO, _LONG_POSITIVE = 0x0B, 0x14, 0x1D
_FLOAT32, _FLOAT64, _FALSE, _TRUE, _UUID = 0x20, 0x21, 0x26, 0x27, 0x30
# A zero byte ends a string or a nested tuple, unless it is escaped.
_END, _ESCAPED, _UNESCAPED = b"\x00", b"\x00\xff", re.compile(b"\x00(?!\xff)")
_MAX_DEPTH = 100
# The sign and the payload of a NaN depend on the language and the processor.
_NAN = {_FLOAT32: bytes.fromhex("7fc00000"), _FLOAT64: bytes.fromhex("7ff8000000000000")}


def pack(*elements: Element) -> bytes:
    """Returns the key of a tuple."""
    return b"".join([_pack(element, 0) for element in elements])


def range(*elements: Element) -> tuple[bytes, bytes]:
    """Returns the start and the end of all longer tuples that begin with these elements."""
    prefix = pack(*elements)
    return prefix + b"\x00", prefix + b"\xff"


def unpack(key: bytes) -> tuple[Any, ...]:
    """Returns the tuple of a key, or raises InvalidError."""
    parser, elements = _Parser(to_bytes(key)), []
    try:
        while parser.at < len(parser.key):
            elements.append(parser.element(0))
    except ValueError as error:
        raise InvalidError(f"the key is no tuple: {error}, at byte {parser.at}") from None
    return tuple(elements)


def _pack(element: object, depth: int) -> bytes:
    match element:
        case None:
            return _ESCAPED if depth else bytes([_NULL])
        case bool():
            return bytes([_TRUE if element else _FALSE])
        case bytes() | bytearray() | str():
            code = _STRING if isinstance(element, str) else _BYTES
            return bytes([code]) + to_bytes(element).replace(_END, _ESCAPED) + _END
        case int():
            return _pack_integer(element)
        case float():
            return _pack_float(element)
        case UUID():
            return bytes([_UUID]) + element.bytes
        case tuple():
            if depth == _MAX_DEPTH:
                raise InvalidError(f"tuples are nested more than {_MAX_DEPTH} deep")
            return bytes([_NESTED]) + b"".join([_pack(inner, depth + 1) for inner in element]) + _END
    raise InvalidError(f"a tuple cannot have an element of type {type(element).__name__}")


def _invert(data: bytes) -> bytes:
    return bytes(byte ^ 0xFF for byte in data)


def _flip_sign(data: bytes) -> bytes:
    return bytes([data[0] ^ 0x80]) + data[1:]


def _pack_integer(n: int) -> bytes:
    size = (n.bit_length() + 7) // 8
    if size > 255:
        raise InvalidError("an integer in a tuple has at most 255 bytes")
    digits = (bytes([size]) if size > 8 else b"") + abs(n).to_bytes(size)
    return bytes([_ZERO - min(size, 9)]) + _invert(digits) if n < 0 else bytes([_ZERO + min(size, 9)]) + digits


def _pack_float(x: float) -> bytes:
    code, layout = (_FLOAT32, ">f") if isinstance(x, Float32) else (_FLOAT64, ">d")
    try:
        bits = _NAN[code] if math.isnan(x) else struct.pack(layout, x)
    except OverflowError:
        raise InvalidError(f"{x} does not fit into a Float32") from None
    return bytes([code]) + (_invert(bits) if bits[0] & 0x80 else _flip_sign(bits))


class _Parser:
    def __init__(self, key: bytes) -> None:
        self.key, self.at = key, 0

    def take(self, size: int) -> bytes:
        if self.at + size > len(self.key):
            raise ValueError("it ends inside an element")
        self.at += size
        return self.key[self.at - size : self.at]

    def element(self, depth: int) -> Element:
        [code] = self.take(1)
        if code == _NULL:
            return None
        if code in (_BYTES, _STRING):
            return self.escaped() if code == _BYTES else self.escaped().decode()
        if code == _NESTED:
            return self.nested(depth + 1)
        if _LONG_NEGATIVE <= code <= _LONG_POSITIVE:
            return self.integer(abs(code - _ZERO), negative=code < _ZERO)
        if code in (_FLOAT32, _FLOAT64):
            return Float32(self.real(">f")) if code == _FLOAT32 else self.real(">d")
        if code in (_FALSE, _TRUE):
            return code == _TRUE
        if code == _UUID:
            return UUID(bytes=self.take(16))
        raise ValueError(f"no type has the code {code:#04x}")

    def escaped(self) -> bytes:
        end = _UNESCAPED.search(self.key, self.at)
        if not end:
            raise ValueError("it ends inside a string")
        return self.take(end.end() - self.at)[:-1].replace(_ESCAPED, _END)

    def nested(self, depth: int) -> Element:
        if depth > _MAX_DEPTH:
            raise ValueError(f"tuples are nested more than {_MAX_DEPTH} deep")
        elements = []
        while not _UNESCAPED.match(self.key, self.at):
            elements.append(self.element(depth))
            if elements[-1] is None:
                self.take(1)  # the escape
        self.take(1)
        return tuple(elements)

    def integer(self, size: int, negative: bool) -> int:
        restore = _invert if negative else bytes
        if size > 8:
            [size] = restore(self.take(1))
        magnitude = int.from_bytes(restore(self.take(size)))
        return -magnitude if negative else magnitude

    def real(self, layout: str) -> float:
        bits = self.take(struct.calcsize(layout))
        return float(struct.unpack(layout, _flip_sign(bits) if bits[0] & 0x80 else _invert(bits))[0])
