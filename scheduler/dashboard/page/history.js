// The time range and the stores of all plots.

const SHORTEST_ZOOM = 60000;
function zoom(from, to) {
  const extra = Math.max(0, SHORTEST_ZOOM - (to - from)) / 2;
  choose({ from: Math.round(from - extra), to: Math.round(to + extra) });
}
const unzoom = () => choose({ from: 0, to: 0 });
function showStore(id) {
  choose({ view: String(id) });
  $("history").scrollIntoView();
}
const historyPath = () => "history?" + (choice.to ? `from=${choice.from}&to=${choice.to}` : "minutes=" + choice.minutes) +
  (Number(choice.view) ? "&store=" + choice.view : "");

function showControls() {
  const ids = new Set([...storesByID.keys(), ...(Number(choice.view) ? [Number(choice.view)] : [])]);
  const views = [["cluster", "Whole cluster"], ["stores", "Compare stores"], ...[...ids].map(id => [id, "Store " + id])];
  entries($("view"), views);
  $("view").value = choice.view;
  $("unzoom").hidden = !choice.to;
  for (const input of radios("minutes")) input.checked = !choice.to && +input.value === choice.minutes;
}

function showHistory() {
  showControls();
  markedEvents = past.events || [];
  showEvents(); slowRequests(past.slow || []);
  $("plots").hidden = !past.stores; $("nothing").hidden = !!past.stores;
  text($("nothing"), choice.to || Number(choice.view) ? "Nothing is recorded for this choice."
    : "The charts begin half a minute after the first store has joined.");
  if (!past.stores) return text($("moment"), "");
  const old = past.uncounted || [], one = old.length === 1;
  $("uncounted").hidden = !old.length;
  text($("uncounted"), `${old.length > 5 ? old.length + " stores" : (one ? "Store " : "Stores ") + old.join(", ")} ran an ` +
    `earlier release, which sends no numbers. Only the disk chart and the heat map include ${one ? "it" : "them"} then.`);
  measure([$("lanes"), $("heat"), ...CHARTS.map(c => c.box)]);
  showLanes(); CHARTS.forEach(showChart); showHeat(); showValues();
}

// showValues shows the values at the cursor, or else the latest ones.
function showValues() {
  const step = cursor === null ? past.steps - 1 : stepAt(cursor);
  text($("moment"), `${time(timeOf(step))} · steps of ${lasted(past.step)}`);
  for (const c of CHARTS) showChartValues(c, step);
  showHappenings(); showHeatValues(step);
}

$("view").onchange = () => choose({ view: $("view").value });
$("unzoom").onclick = () => { // the button disappears, and would drop the focus
  $($("plots").hidden ? "view" : "plots").focus({ preventScroll: true });
  unzoom();
};
onChoice("minutes", value => choose({ minutes: +value, from: 0, to: 0 }));
$("plots").addEventListener("keydown", e => {
  if (e.target !== $("plots")) return;
  const last = past.steps - 1, step = cursor === null ? last : stepAt(cursor), span = past.steps * past.step;
  const to = { ArrowLeft: step - 1, ArrowRight: step + 1, PageUp: step - 10, PageDown: step + 10, Home: 0, End: last }[e.key];
  const down = { ArrowUp: -1, ArrowDown: 1 }[e.key];
  if (to !== undefined) moveCursor(timeOf(Math.max(0, Math.min(last, to)) + .5));
  else if (down) { heatRow = Math.max(0, Math.min(heatRows() - 1, (heatRow ?? -1) + down)); showValues(); }
  else if (e.key === "Enter") zoom(timeOf(step) - span / 8, timeOf(step) + span / 8);
  else if (e.key === "Escape") { heatRow = null; moveCursor(null); unzoom(); }
  else return;
  e.preventDefault();
});
addEventListener("resize", () => { if (past) showHistory(); });
dark.addEventListener("change", () => { if (past) showHistory(); });
