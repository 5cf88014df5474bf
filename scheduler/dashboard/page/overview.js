// The diagnosis, the tiles, and the tables of stores, change feeds and operators.

const STATE_TONES = { Up: "good", Unreachable: "warn", Disconnected: "warn", Down: "bad", Offline: "warn", Tombstone: "soft" };
const LEVEL_TONES = { unavailable: "bad", risk: "warn", waits: "warn", well: "good" };
const SHOWN_FINDINGS = 4;
// missing has the IDs of the stores that the health reports as silent or unreachable.
let storesByID = new Map(), missing = new Set();
// The other stores notice a dead store before the scheduler does, which still calls it Up.
const stateOf = s => s.store.state_name === "Up" && missing.has(s.store.id) ? "Unreachable" : s.store.state_name;
// reports is false for a silent store, whose last heartbeat still has the traffic from before its silence.
const reports = s => !["Disconnected", "Down", "Tombstone"].includes(stateOf(s));
// silence returns the time since a store's last heartbeat, or 0 if the store reports or that time is unknown.
function silence(id) {
  const s = storesByID.get(id);
  return s && (!reports(s) || stateOf(s) === "Offline" && missing.has(id)) ? Math.max(0, s.silent) : 0;
}

// health shows the diagnosis. A missing store is usually the cause of the other findings, so the first line has its remedy.
function health(h) {
  const all = h.findings || [], cause = all.find(f => f.missing_stores), remedy = cause?.do ? ` · ${cause.do}` : "";
  const findings = all.filter(f => f.do).slice(0, SHOWN_FINDINGS)
    .map(f => `${capital(f.text)}${f.since ? ` since ${time(Date.parse(f.since)).slice(0, -3)}` : ""}: ${f.do}.`);
  document.title = h.level === "unavailable" ? "✖ " + h.headline
    : h.level === "risk" ? "⚠ " + ((cause ?? all[0])?.text ?? h.headline) : "Shoal · " + location.host;
  if (!changed($("health"), [h.level, h.headline, remedy, h.next, findings])) return;
  $("diagnosis").className = LEVEL_TONES[h.level] || "";
  $("health").replaceChildren(h.headline, ...withCommands(remedy), ...(h.next ? [" · next: ", el("code", "", h.next)] : []));
  $("findings").replaceChildren(...findings.map(f => el("li", "", ...withCommands(f))));
}

function overview(o) {
  now = o.at; data = o.data;
  storesByID = new Map(o.stores.map(s => [s.store.id, s]));
  missing = new Set(o.health.findings?.flatMap(f => f.missing_stores || []));
  health(o.health);
  text($("who"), dotted(`cluster ${o.cluster_id}`, `${o.leader} leads`, data && (data === "keyspaces" ? data : data + " data")));
  const live = o.stores.filter(s => stateOf(s) !== "Tombstone");
  $("spaceCard").hidden = !o.regions;
  tiles(o, live); stores(o.stores, live); feeds(o.feeds); operators(o);
}

// backupTile shows the backup that is overdue, or else the newest one.
function backupTile(all) {
  const b = all.find(b => b.overdue) || all[0];
  if (!b) return ["Backup", "none", "no backup is known"];
  const log = !b.log || !b.backup_timestamp ? "" : b.gap ? "the log has a gap · "
    : `log ${lasted(1000 * (b.lag_seconds || 0))} behind · `;
  return ["Backup", b.backup_timestamp ? lasted(1000 * b.age_seconds) + " old" : "none yet", log + b.destination,
    (b.overdue || b.error || b.log && b.gap || b.lag_seconds > MAX_LOG_LAG) && "warn"];
}

function tiles(o, live) {
  const sum = f => live.reduce((n, s) => n + f(s), 0), others = live.filter(s => stateOf(s) !== "Up");
  const failed = o.ended.filter(x => x.status !== "SUCCESS" && x.status !== "REPLACE").length, lost = o.health.unavailable;
  const kinds = [...new Set(others.map(stateOf))]
    .map(state => `${others.filter(s => stateOf(s) === state).length} ${state.toLowerCase()}`);
  const reported = o.heard < o.regions ? `${count(o.heard)} have reported` : o.regions ? "all have reported" : "none yet";
  const traffic = (name, kind) => {
    const total = unit => sum(s => reports(s) ? s[kind][unit] : 0);
    return [name, rate(total("bytes")), lost ? `fail in ${many(lost, "region")}` : count(total("keys")) + " keys/s", lost && "bad"];
  };
  [
    ["Stores", `${live.length - others.length} up`, kinds.join(", ") || (live.length ? "all of them" : "none yet"),
      others.length && "warn"],
    ["Regions", count(o.regions), lost ? `${count(lost)} unavailable` : reported, lost ? "bad" : o.heard < o.regions && "warn"],
    // The data of a store that is down is copied to the others. A leader of an earlier release sends no room.
    ["Data", bytes(sum(s => stateOf(s) === "Down" ? 0 : s.used)),
      dotted(o.room !== undefined && "room for " + bytes(o.room), o.leases && many(o.leases, "lease"))],
    traffic("Reads", "read"), traffic("Writes", "write"),
    ["Operators", o.running.length + " in flight", failed ? `${failed} of ${o.ended.length} not done`
      : o.ended.length ? `the last ${o.ended.length} succeeded` : "none has ended yet"],
    backupTile(o.health.backups || []),
  ].forEach(([name, big, small, tone], i) => {
    const tile = $("tiles").children[i] || $("tiles").appendChild(el("div", "", el("dt", "", name), el("dd", "big"), el("dd")));
    text(tile.children[1], big); text(tile.children[2], small);
    tile.children[2].className = "soft " + (tone || "");
  });
}

// The layout of a hundred rows takes longer than all charts, and is repeated at each answer.
const SHOWN_STORES = 20;
let showsAllStores = false;
$("allStores").onclick = () => { showsAllStores = !showsAllStores; poll(); };

function stores(all, live) {
  $("allStores").hidden = all.length <= SHOWN_STORES;
  text($("allStores"), showsAllStores ? `Show the first ${SHOWN_STORES}` : `Show all ${all.length}`);
  const most = field => Math.max(1, ...live.map(s => s.status[field]));
  const leaders = most("leader_count"), regions = most("region_count");
  // The sick stores are on top.
  const rank = s => ({ Up: s.trouble?.some(t => !t.includes("snapshots")) ? 1 : 2, Tombstone: 3 })[stateOf(s)] || 0;
  const traffic = r => ({ t: rate(r.bytes), sub: count(r.keys) + " keys/s", cls: "tight" });
  const shown = all.toSorted((a, b) => rank(a) - rank(b)).slice(0, showsAllStores ? all.length : SHOWN_STORES);
  rows("stores", shown, s => s.store.id, s => [
    { store: s.store.id, cls: "named",
      sub: dotted(s.store.address, ...(s.store.labels || []).map(l => l.key + "=" + l.value), s.store.release) },
    { t: stateOf(s), tone: "dot " + (STATE_TONES[stateOf(s)] || ""), sub: (s.trouble || []).join(", "), subtone: "warn" },
    { t: count(s.status.leader_count), bar: s.status.leader_count / leaders },
    { t: count(s.status.region_count), bar: s.status.region_count / regions, sub: dotted(
      s.status.learner_count && many(s.status.learner_count, "learner"),
      s.status.pending_peer_count && s.status.pending_peer_count + " not caught up") },
    { t: bytes(s.used), bar: s.capacity ? 1 - s.available / s.capacity : 0, full: true,
      sub: s.capacity ? `${bytes(s.available)} of ${bytes(s.capacity)} left` : "" },
    tight(reports(s) && s.cpu !== undefined ? percent(s.cpu) : "–"),
    ...[s.read, s.write].map(r => reports(s) ? traffic(r) : tight("–")),
    tight(s.silent < 0 ? "not yet" : lasted(s.silent) + " ago"),
  ], "No store has joined yet.");
}

// LATE is the lag of a change feed below which nothing holds it back.
const LATE = 5000;
// feeds shows one row for each watcher, which has a stream to each store. The streams of clients that send no name are
// grouped by their host.
function feeds(streams) {
  const host = f => f.client.replace(/:\d+$/, "");
  rows("feeds", [...Map.groupBy(streams, f => host(f) + " " + (f.watcher || ""))], ([key]) => key, ([, list]) => {
    const sum = field => list.reduce((n, f) => n + (f[field] || 0), 0);
    const last = list.reduce((a, b) => (b.behind_ms || 0) > (a.behind_ms || 0) ? b : a);
    return [
      { t: last.watcher || host(last), sub: last.watcher && host(last) },
      String(new Set(list.map(f => f.store_id)).size), count(sum("regions")),
      { t: last.region_id ? lasted(last.behind_ms || 0) : "–", tone: last.behind_ms > LATE ? "warn" : "", cls: "tight" },
      sum("starting") ? `the existing changes of ${many(sum("starting"), "region")}` : waits(last), bytes(sum("queued_bytes")),
    ];
  }, "No client follows the changes of keys, as `shoal ctl watch` does.");
}
// waits returns the cell for what holds back the timestamp of a stream.
function waits(f) {
  if (!(f.behind_ms > LATE)) return "–";
  if (!f.held_by) return `a newer timestamp of region ${f.region_id}`;
  return {
    t: `the transaction that locks ${f.held_by.key === HIDDEN ? "a key" : keyText(f.held_by.key)}`,
    sub: `in region ${f.region_id}, begun ${lasted(f.held_by.age_ms)} ago`,
  };
}

function operators(o) {
  const region = x => ({ region: x.region_id, cls: "tight" }), what = x => ({ t: capital(told(x.brief)), sub: x.desc });
  text($("halted"), o.halted ? "scheduling is halted" : "");
  rows("running", o.running, x => x.region_id + "-" + x.create_at, x => [
    region(x), what(x),
    { t: `${Math.min(x.current_step + 1, x.steps.length)} of ${x.steps.length}`, sub: told(x.steps[x.current_step] || "") },
    tight(lasted(o.at - Date.parse(x.create_at))),
  ], "None: nothing needs to be changed, or nothing can be.");
  rows("ended", o.ended, x => x.region_id + "-" + x.create_at + "-" + x.finish_at, x => [
    tight(time(Date.parse(x.finish_at))), region(x), what(x),
    { t: x.status.toLowerCase(), tone: { SUCCESS: "good", REPLACE: "soft" }[x.status] || "warn", sub: told(x.why || "") },
    tight(lasted(Date.parse(x.finish_at) - Date.parse(x.create_at))),
  ], "None since this scheduler leads.");
}
