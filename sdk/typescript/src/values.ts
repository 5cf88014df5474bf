// Keys, values and integers, with the rules of the stores.

import { InvalidError, NotIntegerError, TooLargeError } from "./errors.js";

/** A key or a value. Text is stored as UTF-8. */
export type Data = Uint8Array | string;

/** A key with one character for each byte. Such strings compare as the bytes do, which UTF-16 does not. */
export type Key = string;

/** The keys from start up to end, which it excludes. An empty end means no end. */
export interface Range {
  start: Key;
  end: Key;
}

/** Selects the keys with a prefix, from start up to but excluding end. */
export interface RangeOptions {
  prefix?: Data;
  start?: Data;
  end?: Data;
}

export const OPERATIONS = {
  add: (a: bigint, b: bigint) => a + b,
  max: (a: bigint, b: bigint) => (a > b ? a : b),
  min: (a: bigint, b: bigint) => (a < b ? a : b),
};

export interface Operation {
  op: keyof typeof OPERATIONS;
  by: bigint;
}

// A timestamp has the milliseconds since 1970 above a counter with this many bits.
const LOGICAL_BITS = 18n;
// No store accepts a longer key. The stores check their own limit, which is a setting.
const MAX_KEY = 32 << 10;
const RESERVED = "\xff\xffshoal/";

/** Returns a copy, because the caller may reuse its buffer before the commit. */
export function toBytes(data: Data): Buffer {
  if (data instanceof Uint8Array) return Buffer.from(data);
  if (typeof data !== "string") throw new InvalidError(`keys and values are strings or bytes, not ${typeof data}`);
  if (/\p{Surrogate}/u.test(data)) throw new InvalidError("the text has half of a surrogate pair, and no UTF-8 form");
  return Buffer.from(data);
}

/** A bound may have one byte more than a key, so that a range can begin or end just after the longest key. */
export function toBound(data: Data = "", longest = MAX_KEY + 1): Key {
  const bound = toBytes(data).toString("latin1");
  if (bound.length > longest) {
    throw new TooLargeError(`a key has ${bound.length} bytes, and no store accepts more than ${MAX_KEY}`);
  }
  return bound;
}

export function toKey(data: Data): Key {
  const key = toBound(data, MAX_KEY);
  if (key === "") throw new InvalidError("a key is empty");
  if (key.startsWith(RESERVED)) throw new InvalidError("keys that begin with \\xff\\xffshoal/ are reserved");
  return key;
}

/** Returns the intersection of the prefix and the range from start to end. */
export function toRange({ prefix, start, end }: RangeOptions): Range {
  const first = toBound(prefix);
  let last = first.length - 1;
  while (first[last] === "\xff") last--;
  const after = last < 0 ? "" : first.slice(0, last) + String.fromCharCode(first.charCodeAt(last) + 1);
  const [from, until] = [toBound(start), toBound(end)];
  return { start: from > first ? from : first, end: until === "" || (after !== "" && after < until) ? after : until };
}

export function toDeletedRange(options: RangeOptions): Range {
  const range = toRange(options);
  if (range.start === "" && range.end === "") {
    // It may come from a variable that is undefined by mistake.
    throw new InvalidError('deleteRange needs a prefix or a bound; { start: "\\0" } selects all keys');
  }
  return range;
}

/** Also accepts the digits as a string, in which JSON keeps them exactly. */
export function toTimestamp(timestamp: bigint): bigint {
  if (typeof timestamp === "number" || !/^[1-9][0-9]{0,19}$/.test(String(timestamp))) {
    throw new InvalidError(`${timestamp} is no timestamp; keep a timestamp as a bigint, because a number rounds it`);
  }
  return BigInt(timestamp);
}

/** Returns the timestamp of a moment, for `view` and `watch`. */
export const timestampAt = (moment: Date): bigint => toTimestamp(BigInt(moment.getTime()) << LOGICAL_BITS);

/** Returns the moment of a timestamp on the cluster's clock. */
export const timeOf = (timestamp: bigint): Date => new Date(Number(toTimestamp(timestamp) >> LOGICAL_BITS));

export const contains = (range: Range, key: Key) => range.start <= key && (range.end === "" || key < range.end);

export function anyContains(ranges: Iterable<Range>, key: Key): boolean {
  for (const range of ranges) if (contains(range, key)) return true;
  return false;
}

export const bytesOf = (key: Key) => Buffer.from(key, "latin1");

export const quote = (key: Key) => JSON.stringify(bytesOf(key.slice(0, 100)).toString());

export const encodeKey = (key: Key) => bytesOf(key).toString("base64");

export const encodeRange = (range: Range) => ({ start: encodeKey(range.start), end: encodeKey(range.end) });

export const decodeKey = (text: string): Key => Buffer.from(text, "base64").toString("latin1");

export const decodeValue = (text: string | null) => (text === null ? undefined : Buffer.from(text, "base64"));

export function toSeconds(ms: number): string {
  if (!Number.isInteger(ms / 1000) || ms < 2000 || ms > 365 * 24 * 3600_000) {
    throw new InvalidError(`ttlMs is ${ms}; it must be whole seconds, from two seconds to a year`);
  }
  return `${ms / 1000}s`;
}

export function int64(n: bigint | number, key: Key): bigint {
  const exact = typeof n === "bigint" ? BigInt.asIntN(64, n) === n : Number.isSafeInteger(n);
  if (!exact) throw new NotIntegerError(`${n} is no exact integer of 64 bits, for key ${quote(key)}`);
  return BigInt(n);
}

/** Returns the number that a store would write. BigInt alone would also accept spaces and hexadecimal digits. */
export function compute(key: Key, value: Buffer | undefined, { op, by }: Operation): Buffer {
  if (value === undefined) return Buffer.from(String(by));
  const text = value.toString("latin1");
  if (!/^[+-]?0*[0-9]{1,19}$/.test(text)) {
    throw new NotIntegerError(`the value of key ${quote(key)} is no decimal integer of 64 bits`);
  }
  return Buffer.from(int64(OPERATIONS[op](int64(BigInt(text), key), by), key).toString());
}
