import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { InvalidError, tuple } from "../src/index.js";

interface Vectors {
  ordered: { hex: string; tuple: object[] }[];
  nans: Record<string, string[]>;
  malformed: string[];
}

const vectors = JSON.parse(readFileSync(process.env.SHOAL_TUPLES!, "utf8")) as Vectors;
const bytes = (hex: string) => Buffer.from(hex, "hex");
const parsers: Record<string, (text: never) => tuple.Element> = {
  null: () => null,
  bytes,
  string: String,
  int: (text) => (Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text)),
  float32: (bits) => new tuple.Float32(bytes(bits).readFloatBE()),
  float64: (bits) => new tuple.Float64(bytes(bits).readDoubleBE()),
  bool: (text) => text === "true",
  uuid: (text) => new tuple.UUID(text),
  tuple: parse,
};

function parse(elements: object[]): tuple.Element[] {
  return elements.flatMap(Object.entries).map(([kind, text]) => parsers[kind]!(text as never));
}

let seed = 1;
const below = (n: number) => (seed = (seed * 48271) % 0x7fffffff) % n;

void test("the shared vectors", () => {
  for (const vector of vectors.ordered) {
    assert.equal(tuple.pack(...parse(vector.tuple)).toString("hex"), vector.hex);
    assert.deepEqual(tuple.unpack(bytes(vector.hex)), parse(vector.tuple));
  }
  for (const [want, keys] of Object.entries(vectors.nans)) {
    for (const key of keys) assert.equal(tuple.pack(...tuple.unpack(bytes(key))).toString("hex"), want);
  }
  for (const hex of vectors.malformed) assert.throws(() => tuple.unpack(bytes(hex)), InvalidError, hex);
  for (const wrong of [1.5, 2 ** 53, undefined, {}, new tuple.Float32(1e39), new tuple.Float64(undefined as never)]) {
    assert.throws(() => tuple.pack(wrong as never), InvalidError);
  }
});

void test("keys sort as their tuples do", () => {
  const draw = (): [Buffer, bigint] => [
    Buffer.from(Array.from({ length: below(3) }, () => below(3) - 1)),
    BigInt(below(3) - 1) * 256n ** BigInt(below(11)) + BigInt(below(3) - 1),
  ];
  for (let i = 0; i < 2000; i++) {
    const [a, b] = [draw(), draw()];
    assert.equal(tuple.pack(...a).compare(tuple.pack(...b)), a[0].compare(b[0]) || Math.sign(Number(a[1] - b[1])));
  }
});

void test("damaged keys throw only InvalidError", () => {
  for (let i = 0; i < 3000; i++) {
    const key = bytes(vectors.ordered[below(vectors.ordered.length)]!.hex + "00");
    key[below(key.length)] = below(256);
    try {
      assert.deepEqual(tuple.unpack(tuple.pack(...tuple.unpack(key))), tuple.unpack(key));
    } catch (error) {
      if (!(error instanceof InvalidError)) throw error;
    }
  }
});
