// The tables of schedulers, keyspaces, backups, clients, prefixes, contended keys and slow requests.

const clientCell = c => ({ t: c.certificate || c.address || "other clients", sub: keyspaceName(c.keyspace) });

// tables needs the overview for the schedulers and the backups.
function tables(t, o) {
  keyspaceNames = new Map((t.keyspaces || []).map(k => [k.id, k.name]));
  schedulers(o, t.schedulers || []); keyspaces(t.keyspaces || []); backups(o.health.backups || []); clients(t.clients || []);
  prefixes(t.prefixes); contention(t.contention);
  showKeyspacesToLocate();
}

function schedulers(o, asked) {
  rows("schedulers", o.members, m => m.name, m => {
    const answers = asked.find(a => a.name === m.name)?.health;
    const [t, tone] = m.name === o.leader ? ["Leader", "good"] : answers ? ["Follower", "good"]
      : answers === false ? ["Does not answer", "bad"] : ["Not asked yet", "soft"];
    return [m.name || "(never started)", { t, tone: "dot " + tone }, { t: (m.urls || []).join(", "), cls: "wide" }];
  }, "");
}

function keyspaces(list) {
  $("keyspaceCard").hidden = data !== "keyspaces";
  rows("keyspaces", list, k => k.id, k => {
    const l = k.limits || {}, u = k.usage || {};
    const [t, tone] = k.state === "ARCHIVED" ? ["Being deleted", "warn"] : k.state !== "ENABLED" ? ["Disabled", "soft"]
      : k.full ? ["Full", "bad"] : k.creating ? ["Being created", "soft"] : ["Enabled", "good"];
    const limits = [l.requests && count(l.requests) + " keys/s", l.read_bandwidth && "reads " + rate(l.read_bandwidth),
      l.write_bandwidth && "writes " + rate(l.write_bandwidth)];
    const size = (u.partial ? "at least " : "") + bytes(u.size || 0);
    return [
      k.name, { t, tone: "dot " + tone, sub: k.waits_for },
      l.space ? { t: `${size} of ${bytes(l.space)}`, bar: (u.size || 0) / l.space, full: true } : size,
      count(u.regions || 0), limits.filter(Boolean).join(" · ") || "none",
    ];
  }, "None.");
}

// MAX_LOG_LAG is the lag of a backup's log, in seconds, from which the cluster's health warns.
const MAX_LOG_LAG = 300;
function backups(list) {
  rows("backups", list, b => b.destination, b => [
    { t: b.destination, code: true, sub: b.error, subtone: "bad", cls: "wide" },
    { t: b.backup_timestamp ? lasted(1000 * b.age_seconds) + " ago" : "none yet", tone: b.overdue ? "bad" : "", cls: "tight",
      sub: b.interval_seconds ? (b.overdue ? "overdue: " : "") + "every " + lasted(1000 * b.interval_seconds) : "" },
    !b.log ? "none" : { t: b.backup_timestamp ? lasted(1000 * (b.lag_seconds || 0)) + " behind" : "not begun",
      tone: b.lag_seconds > MAX_LOG_LAG ? "bad" : "", sub: b.gap && "gap: " + b.gap, subtone: "bad" },
  ], "No backup is known. `shoal ctl backup --help` shows how to make one.");
}

// usageCells are those of an item's share of the load of a list, and of its reads and writes.
function usageCells(item, list) {
  const share = item.processors / (list.reduce((n, other) => n + other.processors, 0) || 1);
  return [
    { t: percent(share), bar: share },
    { t: perSecond(item.reads), sub: rate(item.read_bytes), cls: "tight" },
    { t: perSecond(item.writes), sub: rate(item.written_bytes), cls: "tight" },
  ];
}

function clients(list) {
  rows("clients", list, c => [c.certificate, c.address, c.keyspace], c => [clientCell(c), ...usageCells(c, list)],
    "No client has sent a request lately.");
}

// namedPrefixes are the texts of the busiest prefixes that the viewer may see.
let namedPrefixes = [];
// A leader of an earlier release sends no prefixes.
function prefixes(list) {
  $("prefixCard").hidden = !list;
  namedPrefixes = (list || []).filter(p => p.prefix && p.prefix !== HIDDEN)
    .map(p => [keyspaceName(p.keyspace), keyText(p.prefix)].filter(Boolean).join(": "));
  rows("prefixes", list || [], p => [p.keyspace, p.prefix], p => [
    { t: keyText(p.prefix) || "(various)", code: true, sub: keyspaceName(p.keyspace), cls: "wide" }, ...usageCells(p, list),
  ], "No store has reported a request lately.");
}

function contendedKey(k) {
  const sub = k.keyspace_id === undefined ? "" : keyspaceName(k.keyspace_id);
  if (k.redacted || k.key === HIDDEN) return { t: "(hidden)", tone: "soft", sub, cls: "wide" };
  const t = keyText(k.key) + (k.truncated ? "…" : "");
  const scanned = k.range &&
    `scanned from ${keyText(k.range.start) || "the first key"} to ${keyText(k.range.end) || "the last key"}`;
  return { t, code: true, sub: [sub, scanned].filter(Boolean).join(", "), cls: "wide" };
}

// A viewer with only the right monitor gets empty tags.
function contendedTags(k) {
  const [losers, winners] = [k.tags, k.winner_tags].map(tags => (tags || []).filter(Boolean).join(", "));
  return { t: losers, sub: winners && "delayed by " + winners, cls: "wide" };
}

// A leader of an earlier release sends no contention.
function contention(c) {
  $("contentionCard").hidden = !c || data === "raw";
  if (!c) return;
  const list = c.contended, most = field => Math.max(...list.map(k => k[field])) || 1;
  text($("contentionSpan"), "in the last " + lasted(1000 * c.seconds));
  $("contentionAdvice").hidden = !list.length;
  rows("contention", list, k => [k.keyspace_id, k.key, k.region, k.range?.start, k.range?.end], k => [
    contendedKey(k), contendedTags(k), { region: k.region },
    { t: count(k.conflicts), bar: k.conflicts / most("conflicts") }, tight(count(k.waits)),
    { t: lasted(1000 * k.waited_seconds), bar: k.waited_seconds / most("waited_seconds") },
    tight(latency(k.waited_seconds / Math.max(1, k.waits))),
  ], "No store has reported a conflict or a wait.");
}

function slowRequests(list) {
  rows("slow", list, r => [r.at, r.store, r.took_seconds], r => [
    tight(time(r.at)), { t: latency(r.took_seconds), tone: "warn", sub: r.cause, cls: "tight" }, { t: r.method, code: true },
    { store: r.store, sub: "region " + r.region, cls: "tight" }, clientCell(r),
  ], "None took longer than the stores' `slow-log-threshold`.");
}
