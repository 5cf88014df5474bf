// Numbers, times and the scheduler's sentences as text.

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
const percent = n => Math.round(100 * n) + " %";
const latency = s => !s ? "0" : s >= 1 ? digits(s) + " s" : s >= 1e-3 ? digits(s * 1e3) + " ms" : digits(s * 1e6) + " µs";
const many = (n, word) => n + " " + word + (n === 1 ? "" : "s");
const dotted = (...parts) => parts.filter(Boolean).join(" · ");
const capital = s => s.charAt(0).toUpperCase() + s.slice(1);
const clock = ms => new Date(ms).toTimeString().slice(0, 8);
const day = ms => new Date(ms).toDateString(), weekday = ms => day(ms).slice(0, 3);
// now is the scheduler's time at its latest answer.
let now = Date.now();
const DAY = 86400000;
// time names the day of an earlier time, by its date once a weekday would be ambiguous.
const time = ms => (day(ms) === day(now) ? "" : now - ms < 6 * DAY ? weekday(ms) + " " : day(ms).slice(4, 11)) + clock(ms);
function lasted(ms) {
  if (ms < 1000) return Math.max(0, Math.round(ms)) + " ms";
  const s = ms / 1000;
  if (s < 120) return (s < 10 ? s.toFixed(1) : Math.round(s)) + " s";
  return s < 7200 ? Math.round(s / 60) + " min" : s < 172800 ? Math.round(s / 3600) + " h" : Math.round(s / 86400) + " d";
}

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
  return text.replace(/\b(?:[0-9A-F]{18})+\b/g, hex => printed("boundaries", hex) ? `'${words(hex)}'` : hex);
}
