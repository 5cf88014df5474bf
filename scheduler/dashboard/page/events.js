// The list of events: those of the leader's term, and those of the history.

const KEPT_EVENTS = 300;
const EVENT_TONES = {
  "store-down": "bad", "store-disconnected": "bad", "health-unavailable": "bad",
  "operator-failed": "warn", "store-restarted": "warn", "store-offline": "warn", "health-risk": "warn",
  "store-up": "good", "store-joined": "good", "health-well": "good",
};
let recentEvents = new Map(), markedEvents = [];

function sentence(e) {
  const again = e.count > 1, times = again ? ` (${e.count} times)` : "", detail = told(e.detail || ""), what = told(e.text);
  if (e.kind === "term-began") return `${detail || "A scheduler"} ${what}`;
  if (e.store) return `Store ${e.store} ${what}${detail && " at " + detail}${times}`;
  if (e.kind === "regions-split" || e.kind === "regions-merged") {
    return again ? `${count(e.count)} regions were ${what}` : `Region ${e.region} was ${what}${detail && ", " + detail}`;
  }
  // Repeated operators may belong to one region or to several, and the event names only the last.
  if (e.kind === "operator-done") {
    return again ? `${count(e.count)} changes by ${what}, the last in region ${e.region}` : `Region ${e.region}: ${detail} (${what})`;
  }
  if (e.region) return again ? `${what} (${e.count} times, the last in region ${e.region})` : `Region ${e.region}: ${what}`;
  return capital(what) + (detail && ": " + detail) + times;
}

function events(res) {
  for (const e of res.events) recentEvents.set(res.term + "-" + e.id, e);
  recentEvents = new Map([...recentEvents].sort(([, a], [, b]) => b.last - a.last).slice(0, KEPT_EVENTS));
  showEvents();
}

function showEvents() {
  const all = new Map([...markedEvents.slice(-KEPT_EVENTS).map(e => [e.term + "-" + e.id, e]), ...recentEvents]);
  const old = new Map([...$("events").children].map(li => [li.dataset.key, li]));
  arrange($("events"), [...all].sort(([, a], [, b]) => b.last - a.last || b.id - a.id).map(([key, e]) => {
    const li = old.get(key) || el("li");
    li.dataset.key = key;
    if (changed(li, [time(e.last), e.count])) li.replaceChildren(...eventParts(e, e.last));
    return li;
  }));
}

function eventParts(e, at) {
  const t = Object.assign(el("time", "", time(at)), { dateTime: new Date(at).toISOString() });
  return [t, el("span", EVENT_TONES[e.kind], sentence(e))];
}
