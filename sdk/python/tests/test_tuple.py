import json
import os
import pathlib
import random
import struct
import unittest
import uuid
from typing import Any

import shoal
from shoal.tuple import Float32, pack, unpack

VECTORS = json.loads(pathlib.Path(os.environ["SHOAL_TUPLES"]).read_text("utf-8"))
PARSERS: dict[str, Any] = {
    "null": lambda _: None,
    "bytes": bytes.fromhex,
    "string": str,
    "int": int,
    "float32": lambda bits: Float32(struct.unpack(">f", bytes.fromhex(bits))[0]),
    "float64": lambda bits: struct.unpack(">d", bytes.fromhex(bits))[0],
    "bool": json.loads,
    "uuid": uuid.UUID,
    "tuple": lambda elements: tuple(PARSERS[kind](text) for element in elements for kind, text in element.items()),
}


class Tuples(unittest.TestCase):
    def test_the_shared_vectors(self) -> None:
        for vector in VECTORS["ordered"]:
            elements, key = PARSERS["tuple"](vector["tuple"]), bytes.fromhex(vector["hex"])
            self.assertEqual(pack(*elements), key)
            self.assertEqual(pack(*unpack(key)), key)
            self.assertEqual(repr(unpack(key)), repr(elements))
        for want, keys in VECTORS["nans"].items():
            self.assertEqual({pack(*unpack(bytes.fromhex(key))).hex() for key in keys}, {want})
        for text in VECTORS["malformed"]:
            with self.assertRaises(shoal.InvalidError, msg=text):
                unpack(bytes.fromhex(text))

    def test_keys_sort_as_their_tuples_do(self) -> None:
        r = random.Random(1)

        def draw() -> tuple[Any, ...]:
            text = "".join(r.choices("\0a\xff\ufffd😀", k=r.randrange(3)))
            integer = r.choice([-1, 1]) * 256 ** r.randrange(11) + r.randrange(-1, 2)
            return (text, (integer,)[: r.randrange(2)], r.uniform(-9, 9))[: r.randrange(4)]

        tuples = [draw() for _ in range(2000)]
        self.assertEqual([unpack(key) for key in sorted(pack(*t) for t in tuples)], sorted(tuples))

    def test_damaged_keys_raise_only_invalid_error(self) -> None:
        r = random.Random(1)
        for vector in r.choices(VECTORS["ordered"], k=3000):
            key = bytearray.fromhex(vector["hex"] + "00")
            key[r.randrange(len(key))] = r.randrange(256)
            try:
                elements = unpack(bytes(key))
            except shoal.InvalidError:
                continue
            self.assertEqual(repr(unpack(pack(*elements))), repr(elements))
