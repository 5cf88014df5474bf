// Requests to the scheduler, unless the page is paused. A hidden page asks only for the health, for its tab's title.

// The history and the tables change more slowly than the rest, and cost more.
const EVERY = 2000, SLOWLY = 5000, WHILE_HIDDEN = 15000, RETRY = 3000, PATIENCE = 10000;
let timer = 0, busy = false, again = false, paused = false, cutSince = 0, why = "", asked = { at: 0, path: "" };

async function get(path) {
  const r = await fetch("/dashboard/api/" + path, { signal: AbortSignal.timeout(PATIENCE) });
  const body = await r.text(), json = r.headers.get("Content-Type")?.includes("json");
  if (!r.ok) throw Object.assign(new Error(json ? JSON.parse(body) : body), { status: r.status });
  const answer = JSON.parse(body);
  keepTexts(path.split(/[/?]/)[0], answer);
  return answer;
}
// optional is get for what may be absent: a region after a merge, or a route of a leader of an earlier release.
const optional = path => get(path).catch(err => { if (err.status !== 404) throw err; });
const reason = err => ({ TimeoutError: "no answer in time", TypeError: "nothing answers" })[err.name] ?? err.message;

async function refresh() {
  const r = range(), path = historyPath(), due = path !== asked.path || Date.now() - asked.at > SLOWLY;
  // The history is by far the largest answer. On a slow link, the diagnosis neither waits for it nor fails with it.
  const charts = due && optional(path).catch(err => err);
  const [o, s, e, t] = await Promise.all([
    get("overview"), get(`strip?buckets=${buckets()}&start=${r.start}&end=${r.end}`), get("events?limit=100"),
    due && optional("tables"),
  ]);
  if (due) asked = { at: Date.now(), path };
  data = o.data;
  if (t) tables(t, o); // first, because the rest needs the names of keyspaces
  overview(o); events(e);
  if (r === range()) { strip = s; follow(); showStrip(); }
  await showPicked();
  if (due) {
    const h = await charts, failed = h instanceof Error;
    $("history").hidden = !h; $("stale").hidden = !failed;
    if (failed) text($("stale"), `The charts are not current: ${reason(h)}. Trying again…`);
    else if (h && path === historyPath()) { past = h; showHistory(); }
  }
  if (past && !due && !$("plots").hidden) showHappenings(); // a silence continues
}

async function poll() {
  clearTimeout(timer);
  if (busy) { again = true; return; }
  busy = true; again = false;
  try {
    if (document.hidden) health((await get("overview")).health);
    else await refresh();
    cutSince = 0;
  } catch (err) {
    cutSince ||= Date.now();
    why = reason(err);
    const headline = why.includes("leader") ? "no scheduler leads" : "the scheduler does not answer";
    health({ level: "unavailable", headline, next: "shoal ctl health" });
  }
  busy = false;
  status();
  if (again || !paused) timer = setTimeout(poll, again ? 0 : document.hidden ? WHILE_HIDDEN : cutSince ? RETRY : EVERY);
}

function status() {
  $("live").className = "dot " + (cutSince ? "bad" : paused ? "warn" : "good");
  text($("live"), cutSince ? "cut off" : paused ? "paused" : "live");
  $("alert").hidden = !cutSince;
  text($("alert"), cutSince ? `Cut off since ${time(cutSince)}: ${why}. What is shown is older. Trying again…` : "");
  document.body.classList.toggle("cut", !!cutSince);
}

$("pause").onclick = () => {
  paused = !paused;
  $("pause").ariaPressed = paused; text($("pause"), paused ? "Resume" : "Pause");
  clearTimeout(timer); status();
  if (!paused) poll();
};
document.addEventListener("visibilitychange", () => { if (!document.hidden && !paused) poll(); });
poll();
