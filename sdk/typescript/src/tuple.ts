// Tuples as keys, in FoundationDB's format. The order of the bytes is the order of the tuples, and the packages for Go
// and Python produce the same bytes. All NaNs of a type make the same key.

import { isUtf8 } from "node:buffer";
import { InvalidError } from "./errors.js";
import { toBytes } from "./values.js";

/**
 * Elements of different types sort in this order, but a number and a bigint are both integers. A fraction needs a
 * Float64: if its type followed from its value, 1.5 would sort after 2.
 */
export type Element =
  null | Uint8Array | string | readonly Element[] | number | bigint | Float32 | Float64 | boolean | UUID;

export class Float32 {
  constructor(readonly value: number) {}
}

export class Float64 {
  constructor(readonly value: number) {}
}

export class UUID {
  /** The usual form, in lower case and with hyphens. */
  readonly value: string;

  constructor(text: string) {
    const digits = text.replaceAll("-", "").toLowerCase();
    if (!/^[0-9a-f]{32}$/.test(digits)) throw new InvalidError("a UUID has 32 hexadecimal digits");
    this.value = digits.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }
}

const [NULL, BYTES, STRING, NESTED] = [0x00, 0x01, 0x02, 0x05];
const [LONG_NEGATIVE, ZERO, LONG_POSITIVE] = [0x0b, 0x14, 0x1d];
const [FLOAT32, FLOAT64, FALSE, TRUE, UUID_CODE] = [0x20, 0x21, 0x26, 0x27, 0x30];
// A zero byte ends a string or a nested tuple, unless ESCAPE follows it.
const [END, ESCAPE] = [0x00, 0xff];
const MAX_DEPTH = 100;

/** Returns the key of a tuple. */
export function pack(...elements: Element[]): Buffer {
  return Buffer.from(elements.flatMap((element) => packElement(element, 0)));
}

/** Returns the range of all longer tuples that begin with these elements. */
export function range(...elements: Element[]): { start: Buffer; end: Buffer } {
  const prefix = pack(...elements);
  return { start: Buffer.from([...prefix, 0x00]), end: Buffer.from([...prefix, 0xff]) };
}

/** Returns the tuple of a key, or throws InvalidError. An integer is a bigint only if a number would round it. */
export function unpack(key: Uint8Array): Element[] {
  const [parser, elements] = [new Parser(toBytes(key)), [] as Element[]];
  while (!parser.done) elements.push(parser.element(0));
  return elements;
}

const invert = (bytes: Iterable<number>) => Buffer.from([...bytes].map((byte) => byte ^ 0xff));

const flipSign = (bits: Buffer) => Buffer.from(bits.map((byte, i) => (i === 0 ? byte ^ 0x80 : byte)));

function packElement(element: Element, depth: number): number[] {
  if (element === null) return depth > 0 ? [NULL, ESCAPE] : [NULL];
  if (typeof element === "boolean") return [element ? TRUE : FALSE];
  if (typeof element === "number" || typeof element === "bigint") return packInteger(element);
  if (typeof element === "string" || element instanceof Uint8Array) {
    const escaped = [...toBytes(element)].flatMap((byte) => (byte === END ? [END, ESCAPE] : byte));
    return [typeof element === "string" ? STRING : BYTES, ...escaped, END];
  }
  if (element instanceof UUID) return [UUID_CODE, ...Buffer.from(element.value.replaceAll("-", ""), "hex")];
  if (element instanceof Float32 || element instanceof Float64) {
    return packFloat(element.value, element instanceof Float32);
  }
  if (!Array.isArray(element)) throw new InvalidError(`a tuple cannot have an element of type ${typeof element}`);
  if (depth === MAX_DEPTH) throw new InvalidError(`tuples are nested more than ${MAX_DEPTH} deep`);
  return [NESTED, ...Array.from(element, (inner: Element) => packElement(inner, depth + 1)).flat(), END];
}

function packInteger(n: number | bigint): number[] {
  if (typeof n === "number" && !Number.isSafeInteger(n)) {
    throw new InvalidError(`${n} is no exact integer: use a bigint, or new tuple.Float64(x)`);
  }
  const digits = [];
  for (let rest = BigInt(n < 0 ? -n : n); rest > 0n; rest >>= 8n) {
    if (digits.length === 255) throw new InvalidError("an integer in a tuple has at most 255 bytes");
    digits.unshift(Number(rest & 0xffn));
  }
  const size = Math.min(digits.length, 9);
  if (size > 8) digits.unshift(digits.length);
  return n < 0 ? [ZERO - size, ...invert(digits)] : [ZERO + size, ...digits];
}

function packFloat(x: number, short: boolean): number[] {
  if (typeof x !== "number") throw new InvalidError(`the value of a float is a number, not ${typeof x}`);
  if (short && Number.isFinite(x) && !Number.isFinite(Math.fround(x))) {
    throw new InvalidError(`${x} does not fit into a Float32`);
  }
  const bits = Buffer.alloc(short ? 4 : 8);
  // The sign and the payload of a NaN depend on the language and the processor.
  if (Number.isNaN(x)) bits.writeUInt16BE(short ? 0x7fc0 : 0x7ff8);
  else if (short) bits.writeFloatBE(x);
  else bits.writeDoubleBE(x);
  return [short ? FLOAT32 : FLOAT64, ...(bits[0]! & 0x80 ? invert(bits) : flipSign(bits))];
}

class Parser {
  #at = 0;

  constructor(private readonly key: Buffer) {}

  get done(): boolean {
    return this.#at === this.key.length;
  }

  #fail(cause: string): never {
    throw new InvalidError(`the key is no tuple: ${cause}, at byte ${this.#at}`);
  }

  #take(size: number): Buffer {
    if (this.#at + size > this.key.length) this.#fail("it ends inside an element");
    this.#at += size;
    return this.key.subarray(this.#at - size, this.#at);
  }

  element(depth: number): Element {
    const code = this.#take(1)[0]!;
    if (code === NULL) return null;
    if (code === BYTES || code === STRING) {
      const bytes = Buffer.from(this.#untilEnd(() => this.#take(1)[0]!));
      if (code === BYTES) return bytes;
      return isUtf8(bytes) ? bytes.toString() : this.#fail("a string is not UTF-8");
    }
    if (code === NESTED) {
      if (depth === MAX_DEPTH) this.#fail(`tuples are nested more than ${MAX_DEPTH} deep`);
      return this.#untilEnd(() => this.element(depth + 1));
    }
    if (code >= LONG_NEGATIVE && code <= LONG_POSITIVE) return this.#integer(Math.abs(code - ZERO), code < ZERO);
    if (code === FLOAT32) return new Float32(this.#floatBits(4).readFloatBE());
    if (code === FLOAT64) return new Float64(this.#floatBits(8).readDoubleBE());
    if (code === FALSE || code === TRUE) return code === TRUE;
    if (code === UUID_CODE) return new UUID(this.#take(16).toString("hex"));
    this.#fail(`no type has the code 0x${code.toString(16)}`);
  }

  /** Reads items up to a zero byte that is not escaped. */
  #untilEnd<T>(read: () => T): T[] {
    const items = [];
    while (this.key[this.#at] !== END || this.key[this.#at + 1] === ESCAPE) {
      const escaped = this.key[this.#at] === END;
      items.push(read());
      if (escaped) this.#take(1);
    }
    this.#take(1);
    return items;
  }

  #integer(size: number, negative: boolean): number | bigint {
    const take = (count: number) => (negative ? invert(this.#take(count)) : this.#take(count));
    const magnitude = BigInt("0x0" + take(size > 8 ? take(1)[0]! : size).toString("hex"));
    const n = negative ? -magnitude : magnitude;
    return Number.isSafeInteger(Number(n)) ? Number(n) : n;
  }

  #floatBits(size: number): Buffer {
    const bits = this.#take(size);
    return bits[0]! & 0x80 ? flipSign(bits) : invert(bits);
  }
}
