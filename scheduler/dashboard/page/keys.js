// Keys as text. The scheduler prints them as `shoal ctl` does, and lists the texts in each answer (keys.go).

// data is the cluster's kind of data, and keyspaceNames has the names by ID.
let data = "", keyspaceNames = new Map();
// HIDDEN replaces every key in the answers to a caller who has only the right monitor.
const HIDDEN = "3F3F", NO_KEYSPACE = 0xFFFFFFFF;
const keyspaceName = id => id === NO_KEYSPACE ? "" : keyspaceNames.get(id) ?? "keyspace " + id;

// texts has, for the latest answer of each route, the texts of its keys by their digits.
const texts = { boundaries: new Map(), keys: new Map() };
function keepTexts(route, answer) {
  for (const kind in texts) texts[kind].set(route, new Map(answer.printed?.[kind]?.map(k => [k.hex, k.key])));
}
const printed = (kind, hex) => texts[kind].values().map(byHex => byHex.get(hex.toLowerCase())).find(Boolean);
// A leader of an earlier release prints no keys.
const textOf = (kind, hex) => hex === HIDDEN ? "(hidden)" : printed(kind, hex) ?? (hex && "(hex) " + hex);

// keyText returns the text of a user's key, and words that of a region's boundary.
const keyText = hex => textOf("keys", hex), words = hex => textOf("boundaries", hex);
const start = hex => words(hex) || "the first key", end = hex => words(hex) || "the last key";

// abbreviate shortens sorted keys to room characters. It omits the beginning that a key shares with a neighbour if
// necessary, because user/profile/1 and user/profile/2 would otherwise both become user/profile/…
function abbreviate(keys, room) {
  const CONTEXT = 3, all = keys.map(key => [...key]);
  return all.map((key, i) => {
    const shared = Math.max(...[all[i - 1], all[i + 1]].map(other => key.findIndex((c, k) => c !== other?.[k])));
    const fits = key.length <= room || shared < room - CONTEXT;
    const rest = fits ? key : ["…", ...key.slice(Math.min(shared - CONTEXT, key.length - room + 1))];
    return rest.length > room ? rest.slice(0, room - 1).join("") + "…" : rest.join("");
  });
}
