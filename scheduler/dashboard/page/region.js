// The details of the chosen region, and the field that finds the region of a key.

// picked is a region as { id }, or PIECE for the chosen piece of the strip; null if nothing is chosen.
const PIECE = {};
let picked = null;
function pick(p) {
  picked = p;
  if (strip) showStrip();
  showPicked().catch(() => poll());
}
function showRegion(id) {
  at = -1; chosen = null; pick({ id });
  $("detail").scrollIntoView({ block: "nearest" });
}

function facts(title, list) {
  text($("pickedTitle"), title);
  if (!changed($("picked"), list.map(([name, v]) => [name, v.textContent ?? v]))) return;
  $("picked").className = "";
  $("picked").replaceChildren(el("dl", "facts", ...list.flatMap(([name, v]) => [el("dt", "", name), el("dd", "", v)])));
}
const rangeFacts = (from, to, load, read, write) => [
  ["from", el("code", "", start(from))], ["to", el("code", "", end(to))],
  ["size", `${bytes(load.size)}, ${count(load.keys)} keys`], ["reads", rate(read)], ["writes", rate(write)],
];

async function showPicked() {
  if (!picked || !strip || picked === PIECE && at < 0) return;
  const b = strip.buckets[at];
  if (picked === PIECE && b.n > 1) {
    const enter = canZoom() ? button("show them one by one", "", into) : "";
    return facts(many(b.n, "region"), [...rangeFacts(b.start, endOf(at), b, b.read, b.write), ["", enter]]);
  }
  if (picked === PIECE) picked = { id: b.region };
  const was = picked, r = await optional("region/" + was.id);
  if (picked !== was) return;
  if (r) return facts("Region " + was.id, regionFacts(r));
  facts("Region " + was.id, [["", "is gone: it was merged into a neighbour"]]);
  picked = null;
}

function regionFacts(r) {
  const { region, operator: op } = r, { version = 0, conf_ver = 0 } = region.epoch;
  const progress = () => op.finish_at ? `${op.status.toLowerCase()} at ${time(Date.parse(op.finish_at))}`
    : `step ${op.current_step + 1} of ${op.steps.length}`;
  return [
    ...rangeFacts(region.start_key, region.end_key, r, r.read.bytes, r.write.bytes),
    ["replicas", el("ul", "", ...region.peers.map(p => replica(region, p)))],
    ["epoch", `version ${version}, conf version ${conf_ver}, term ${r.term}`],
    !region.leader && ["leader", el("span", "bad", "no store is known to lead it")],
    op && [op.finish_at ? "last operator" : "operator", `${op.desc}: ${told(op.brief)}, ${progress()}`],
    r.reason && ["waits", `${told(r.reason)} (since ${time(r.since)})`],
  ].filter(Boolean);
}

// replica takes the time of a silence from the store. Each region's own figure dates from its last report, and counts
// only since its leader was elected.
function replica(region, p) {
  const store = storesByID.get(p.store_id), state = store ? stateOf(store) : "Up", silent = silence(p.store_id);
  const role = p.id !== region.leader?.id ? (p.role_name === "Voter" ? "" : ", " + p.role_name)
    : store && !reports(store) ? " led it last" : " leads";
  const trouble = silent ? "silent for " + lasted(silent)
    : region.down_peers?.some(d => d.peer.id === p.id) ? "does not answer its leader"
    : region.pending_peers?.some(other => other.id === p.id) && "not caught up";
  return el("li", trouble && "warn", [`store ${p.store_id}${role}`, state !== "Up" && state, trouble].filter(Boolean).join(", "));
}

// The value of each option is a part of the query.
function showKeyspacesToLocate() {
  $("keyIn").hidden = data !== "keyspaces";
  const all = [...keyspaceNames].flatMap(([id, name]) => [[`&keyspace=${id}`, name], [`&keyspace=${id}&raw`, name + ", raw keys"]]);
  entries($("keyIn"), data === "keyspaces" ? [...all, ["", "no keyspace"]] : []);
}

// locating is the latest query, whose answer may overtake that of an earlier one.
let locating = "";
$("locate").onsubmit = async e => {
  e.preventDefault();
  const path = locating = "locate?key=" + encodeURIComponent($("key").value.toWellFormed()) + $("keyIn").value;
  const found = await get(path).catch(err => err), failed = found instanceof Error;
  if (path !== locating) return;
  $("located").className = "note " + (failed ? "bad" : found.doubt ? "warn" : "");
  if (failed) return text($("located"), `The key was not looked up: ${reason(found)}`);
  const { id, leader, start_key } = found.region, store = storesByID.get(leader?.store_id);
  const leads = !store ? "no store is known to lead it"
    : `store ${store.store.id} at ${store.store.address} ${reports(store) ? "leads it" : "led it last"}`;
  text($("located"), `The key is in region ${id}; ${leads}.` + (found.doubt ? ` It ${found.doubt}.` : ""));
  zooms.length = 1; at = -1; chosen = start_key.toLowerCase(); picked = { id };
  poll();
};
