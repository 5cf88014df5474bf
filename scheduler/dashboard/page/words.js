// Numbers, times and keys as text.

function scaled(n, base, units) {
  let i = 0;
  while (n >= base && i < units.length - 1) { n /= base; i++; }
  return (i && n < 10 ? n.toFixed(1) : Math.round(n)) + units[i];
}
const bytes = n => scaled(n, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
const count = n => n < 10000 ? String(n) : scaled(n, 1000, ["", "k", "M", "G"]);
const rate = n => bytes(n) + "/s";
const digits = n => String(Number(n.toPrecision(3)));
const amount = n => n >= 1e6 ? digits(n / 1e6) + "M" : n >= 1e3 ? digits(n / 1e3) + "k" : digits(Number(n.toFixed(2)));
const perSecond = n => amount(n) + "/s";
const latency = s => !s ? "0" : s >= 1 ? digits(s) + " s" : s >= 1e-3 ? digits(s * 1e3) + " ms" : digits(s * 1e6) + " µs";
const many = (n, word) => n + " " + word + (n === 1 ? "" : "s");
const capital = s => s.charAt(0).toUpperCase() + s.slice(1);
const clock = ms => new Date(ms).toTimeString().slice(0, 8);
const weekday = ms => new Date(ms).toDateString().slice(0, 3);
// now is the scheduler's time at its latest answer.
let now = Date.now();
const time = ms => (weekday(ms) === weekday(now) ? "" : weekday(ms) + " ") + clock(ms);
function lasted(ms) {
  if (ms < 1000) return Math.max(0, Math.round(ms)) + " ms";
  const s = ms / 1000;
  if (s < 120) return (s < 10 ? s.toFixed(1) : Math.round(s)) + " s";
  return s < 7200 ? Math.round(s / 60) + " min" : s < 172800 ? Math.round(s / 3600) + " h" : Math.round(s / 86400) + " d";
}

// data is the cluster's kind of data, and keyspaceNames has the names by ID.
let data = "", keyspaceNames = new Map();
// HIDDEN replaces every key in the answers to a caller who has only the right monitor.
const HIDDEN = "3F3F", NO_KEYSPACE = 0xFFFFFFFF;
const keyspaceName = id => keyspaceNames.get(id) ?? "keyspace " + id;
const bytesOf = hex => (hex.match(/../g) || []).map(h => parseInt(h, 16));
const keyText = key =>
  key.map(c => c > 31 && c < 127 && c !== 92 ? String.fromCharCode(c) : "\\x" + c.toString(16).padStart(2, "0")).join("");
const encodes = () => data === "transactional" || data === "keyspaces";

// words returns a region's boundary as the user's key: printable bytes unchanged, all others as \xNN. Except in a raw
// cluster, boundaries are encoded in groups of eight bytes with padding. One that is not is shown as it is stored.
function words(hex) {
  if (hex === HIDDEN) return "(hidden)";
  const stored = bytesOf(hex), key = data === "raw" ? stored : unpadded(stored);
  if (key) return inKeyspace(key);
  if (!encodes()) return keyText(stored);
  const cut = unpadded([...stored, 0, 0, 0, 0, 0, 0, 0, 0, 247]); // the history keeps only the beginning of a long key
  return cut ? inKeyspace(cut) + "…" : "(stored as) " + keyText(stored);
}
// inKeyspace replaces the prefix of a keyspace, which is r or x and three bytes, by its name.
function inKeyspace(key) {
  const mode = { 114: "raw", 120: "transactional" }[key[0]];
  if (data !== "keyspaces" || !mode || key.length < 4) return keyText(key);
  const id = key[1] << 16 | key[2] << 8 | key[3];
  if (key.length === 4 && !keyspaceNames.has(id) && keyspaceNames.has(id - 1)) return `${keyspaceName(id - 1)}: (end)`;
  return `${keyspaceName(id)}: ${key.length > 4 ? keyText(key.slice(4)) : `(first ${mode} key)`}`;
}
function unpadded(b) {
  const out = [];
  if (!b.length || b.length % 9) return null;
  for (let i = 0; i < b.length; i += 9) {
    const pad = 255 - b[i + 8], last = i + 9 === b.length;
    if (pad > 8 || (pad > 0) !== last || b.slice(i + 8 - pad, i + 8).some(c => c)) return null;
    out.push(...b.slice(i, i + 8 - pad));
  }
  return out;
}
const start = hex => hex ? words(hex) : "the first key", end = hex => hex ? words(hex) : "the last key";

// The API keeps PD's abbreviations, because programs parse them.
const PLAIN = [
  [/mv peer: store \[(\d+)\] to \[(\d+)\]/g, "move a replica from store $1 to store $2"],
  [/mv peer: store \[([\d ]+)\] to \[([\d ]+)\]/g,
    (_, from, to) => `move all replicas from stores ${from.replaceAll(" ", ", ")} to stores ${to.replaceAll(" ", ", ")}`],
  [/rm peer: store \[(\d+)\]/g, "remove the replica on store $1"],
  [/add peer: store \[(\d+)\]/g, "add a replica on store $1"],
  [/transfer (?:hot read )?leader: store (\d+) to (\d+)/g, "move the leader from store $1 to store $2"],
  [/split: region \d+ use policy USEKEY/g, "split at given keys"],
  [/split: region \d+ in the middle/g, "split in the middle"],
  [/merge: region (\d+) to (\d+)/g, "merge region $1 into region $2"],
];
// told returns a text of the scheduler in plain words, with users' keys instead of encoded boundaries.
function told(text) {
  for (const [short, plain] of PLAIN) text = text.replace(short, plain);
  if (!encodes()) return text;
  return text.replace(/\b(?:[0-9A-F]{18})+\b/g, hex => unpadded(bytesOf(hex)) ? `'${words(hex)}'` : hex);
}
