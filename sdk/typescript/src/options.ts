// The names of options. Types protect only TypeScript, and an ignored option does harm: a put with { ttl: 60 } would
// write a permanent key, and a deletion with { start, stop } would have no end.

import { InvalidError } from "./errors.js";

export const CALL = ["signal", "timeoutMs"];
export const PUT = ["ttlMs", "lease"];
export const RANGE = ["prefix", "start", "end"];
export const SCAN = [...RANGE, "reverse", "limit", "keysOnly"];
export const PAGE = [...SCAN, "cursor"];

/** Returns the options, unless they have a name that is in none of the lists. */
export function checkOptions<T>(options: T, ...lists: string[][]): T {
  const invalid = (mistake: string) => new InvalidError(`${mistake}; this call takes { ${lists.flat().join(", ")} }`);
  if (Object.prototype.toString.call(options) !== "[object Object]") throw invalid("the options are no plain object");
  for (const name in options) {
    if (options[name] !== undefined && !lists.some((names) => names.includes(name))) {
      throw invalid(`there is no option ${name}`);
    }
  }
  return options;
}

/** Refuses an object after a call's last parameter. Other values pass, because `map` appends an index. */
export function refuseOptions(extra: unknown): void {
  if (typeof extra === "object" && extra !== null) checkOptions(extra);
}
