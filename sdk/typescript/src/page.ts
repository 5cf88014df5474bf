// Pages of a range. Their cursors have the format of page.go, which explains it.

import { crc32 } from "node:zlib";
import { InvalidError } from "./errors.js";
import type { Run } from "./run.js";
import { inSteps, scan, type Row, type ScanOptions } from "./scan.js";
import * as values from "./values.js";
import type { Key, Range } from "./values.js";

const FORMAT = "\x01";
const CHECKSUM_SIZE = 4;

export interface PageOptions extends ScanOptions {
  /** The most rows of the page. */
  limit: number;
  /** The `next` of another page. Without it, the page is the first. */
  cursor?: string | null;
}

export interface Page {
  rows: Row[];
  /** The cursor of the next page, or undefined after the last. */
  next: string | undefined;
}

export async function readPage(run: Run, options: PageOptions, conflicts: boolean): Promise<Page> {
  const [range, { cursor, limit, reverse, keysOnly }] = [values.toRange(options), options];
  if (!Number.isInteger(limit) || limit < 1) {
    throw new InvalidError(`the size of a page is ${limit}; it must be an integer, and at least 1`);
  }
  if ((cursor ?? "") !== "") range[reverse ? "end" : "start"] = boundaryOf(String(cursor), range);
  // One more row shows whether another page follows.
  const ahead = { start: values.bytesOf(range.start), end: values.bytesOf(range.end), limit: limit + 1 };
  const rows: Row[] = await Array.fromAsync(inSteps(run, scan(run, { ...ahead, reverse, keysOnly }, conflicts, false)));
  if (rows.length <= limit) return { rows, next: undefined };
  const last = values.toBound(rows[limit - 1]!.key);
  return { rows: rows.slice(0, limit), next: cursorAt(reverse ? last : last + "\0") };
}

function cursorAt(boundary: Key): string {
  const [content, checksum] = [values.bytesOf(FORMAT + boundary), Buffer.alloc(CHECKSUM_SIZE)];
  checksum.writeUInt32BE(crc32(content));
  return Buffer.concat([content, checksum]).toString("base64url");
}

function boundaryOf(cursor: string, range: Range): Key {
  const boundary = Buffer.from(cursor, "base64url").toString("latin1").slice(FORMAT.length, -CHECKSUM_SIZE);
  if (boundary === "" || cursorAt(boundary) !== cursor) {
    throw new InvalidError("the cursor is damaged: pass it unchanged, or begin again without one");
  }
  if (!values.contains(range, boundary)) {
    throw new InvalidError(
      "the cursor lies outside of the range: pass the range of its page, or begin again without a cursor",
    );
  }
  return boundary;
}
