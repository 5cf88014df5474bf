// The line charts, and the lanes with the stores' states.

// A chart has lines of the whole cluster, as [metric, label], and one metric by which it compares stores. least is the
// lowest top of its axis, so that the noise of an idle cluster stays flat.
const CHARTS = [
  { title: "Requests", lines: [["reads", "reads"], ["writes", "writes"]], each: "requests", unit: perSecond, least: 10 },
  { title: "Read latency", lines: [["read_p50", "p50"], ["read_p99", "p99"]], each: "read_p99", unit: latency, least: 1e-3 },
  { title: "Write latency", lines: [["write_p50", "p50"], ["write_p99", "p99"]], each: "write_p99", unit: latency, least: 1e-3 },
  { title: "Errors", lines: [["retried", "retried"], ["failed", "failed"]], each: "errors", unit: perSecond, least: 1 },
  { title: "Conflicts", lines: [["conflicts", "write conflicts, deadlocks"]], each: "conflicts", unit: perSecond, least: 1 },
  { title: "Raft log sync", lines: [["sync_p50", "p50"], ["sync_p99", "p99"]], each: "sync_p99", unit: latency, least: 1e-3 },
  { title: "CPU", lines: [["cpu", "average"], ["cpu_most", "highest"]], each: "cpu", unit: percent, least: .1 },
  { title: "Memory", lines: [["memory", "average"], ["memory_most", "highest"]], each: "memory", unit: bytes, least: 1 << 20 },
  { title: "Disk", lines: [["disk", "used"]], each: "disk", unit: bytes, least: 1 << 20 },
];
const POWERS_OF_TWO = Array.from({ length: 56 }, (_, i) => 2 ** i);
for (const c of CHARTS) {
  Object.assign(c, { heading: el("span"), alarm: el("span", "bad"), legend: el("span"), box: el("div") });
  $("charts").append(el("figure", "", el("figcaption", "", el("h3", "", c.heading, c.alarm), c.legend), c.box));
}

// linesOf returns what a chart shows in the chosen view.
function linesOf(c) {
  const colours = css("--series").split(" ");
  if (choice.view !== "stores") {
    const lines = choice.view === "cluster" ? c.lines : c.lines.filter(([metric]) => !metric.endsWith("_most"));
    return lines.map(([metric, label], i) => ({
      label: label === "average" && lines.length === 1 ? "used" : label, colour: colours[i], values: past.series[metric],
    }));
  }
  // A store keeps its colour in all charts, unless another one in the same chart has it.
  const ids = [...new Set([...past.lanes, ...Object.values(past.by_store).flat()].map(s => s.store))], taken = new Set();
  return past.by_store[c.each].map(s => {
    let i = ids.indexOf(s.store) % colours.length;
    while (taken.has(i)) i = (i + 1) % colours.length;
    taken.add(i);
    return { label: "store " + s.store, colour: colours[i], values: s.values };
  });
}

// isolated returns the indexes of values between two gaps, which a line does not show.
function isolated(u, series) {
  const v = u.data[series];
  return [...v.keys()].filter(i => v[i] !== null && (v[i - 1] ?? null) === null && (v[i + 1] ?? null) === null);
}

function showChart(c) {
  const lines = c.shown = linesOf(c), compares = choice.view === "stores";
  text(c.heading, c.title + (compares && c.each.endsWith("p99") ? ", p99" : "") +
    (compares && past.stores > lines.length ? ` · highest ${lines.length} of ${past.stores}` : ""));
  c.legend.className = "legend" + (compares ? " grid" : "");
  if (changed(c.legend, lines.map(l => [l.label, l.colour]))) {
    c.legend.replaceChildren(...lines.map(l => el("span", "", swatch(l.colour), l.label, el("b"))));
  }
  plot(c.box, c.legend.shows, () => ({
    height: 132, scale: { range: (u, least, most) => [0, Math.max(c.least, 1.1 * (most || 0))] },
    axis: { size: 62, space: 26, values: (u, ticks) => ticks.map(v => v ? c.unit(v) : "0"),
      ...(c.unit === bytes && { incrs: POWERS_OF_TWO }) },
    series: lines.map((l, i) => ({
      stroke: l.colour, width: 1.5, fill: compares || i ? undefined : l.colour + "17",
      points: { show: false, filter: isolated, size: 4, fill: l.colour },
    })),
  }), [middles(), ...lines.map(l => l.values)]);
}

function showChartValues(c, step) {
  const lost = c.each === "errors" && unavailable()[step], absent = lost ? "unknown" : "–";
  text(c.alarm, lost ? " · outage" : "");
  c.shown.forEach((l, i) => text(c.legend.children[i].lastChild, l.values[step] === null ? absent : c.unit(l.values[step])));
}

// The letters of a lane. Its background shows where nothing is recorded.
const LANE_STATES = {
  u: ["--up", "up"], s: ["--amber", "slow: p99 above 200 ms"], x: ["--bad", "silent"], n: ["--soft", "up, sends no numbers"],
  "-": ["--fill", "not recorded"],
};
const LANE_HEIGHT = 18;

function showLanes() {
  const ids = past.lanes.map(l => l.store), used = past.lanes.map(l => l.states).join("");
  const keys = Object.entries(LANE_STATES).filter(([letter]) => "usx".includes(letter) || used.includes(letter));
  $("laneKeys").replaceChildren(
    ...(past.stores > ids.length ? [el("span", "", `the ${ids.length} of ${past.stores} stores with the most trouble`)] : []),
    ...keys.map(([, [name, label]]) => el("span", "", swatch(`var(${name})`), label)));
  plot($("lanes"), ids, () => ({
    ...rowOptions(() => Math.max(1, ids.length), drawLanes), height: 36 + LANE_HEIGHT * Math.max(1, ids.length), top: 14,
    flags: true,
    axis: { size: 70, grid: { show: false }, splits: () => ids.map((_, i) => i + .5),
      values: () => ids.map(id => "store " + id) },
  }), rowData());
}

function drawLanes(u) {
  const x = stepEdges(u), gap = 2 * devicePixelRatio;
  u.ctx.save();
  past.lanes.forEach((lane, row) => {
    const top = Math.round(u.valToPos(row, "y", true)), height = Math.round(u.valToPos(row + 1, "y", true)) - top;
    for (const run of lane.states.matchAll(/(.)\1*/g)) {
      u.ctx.fillStyle = css(LANE_STATES[run[1]][0]);
      u.ctx.fillRect(x[run.index], top + gap, Math.max(1, x[run.index + run[0].length] - x[run.index]), height - 2 * gap);
    }
  });
  u.ctx.restore();
}

const SHOWN_MARKS = 3;
// showHappenings lists the events near the cursor. Without a cursor, it lists the latest outage and trouble.
function showHappenings() {
  const near = Math.max(past.step, past.steps * past.step / 100);
  const parts = cursor === null ? [...outages().slice(-1).map(describeOutage), ...troubles()]
    : markedEvents.filter(e => Math.abs(e.first - cursor) <= near).map(e => eventParts(e, e.first));
  const more = parts.length > SHOWN_MARKS ? [el("span", "soft", `and ${parts.length - SHOWN_MARKS} more`)] : [];
  const list = [...parts.slice(0, SHOWN_MARKS).map(p => el("span", "", ...p)), ...more];
  if (changed($("happened"), list.map(e => e.textContent))) $("happened").replaceChildren(...list);
}

function describeOutage([first, until]) {
  const most = Math.max(...unavailable().slice(first, until)), goesOn = until === past.steps && !choice.to;
  const verb = (goesOn ? ["has been", "have been"] : ["was", "were"])[most === 1 ? 0 : 1];
  return [el("time", "", time(timeOf(first))),
    el("span", "bad", `${many(most, "region")} ${verb} unavailable for ${lasted((until - first) * past.step)}`)];
}

// troubles describes each store's latest silence and its longest slowness, the silences first.
function troubles() {
  const describe = (lane, run, word, tone) => {
    const until = run.index + run[0].length, goesOn = until === past.steps && !choice.to;
    const present = goesOn && word === "silent" && silence(lane.store); // the steps lag, and may begin later
    const how = `${goesOn ? "has been" : "was"} ${word} for ${lasted(present || run[0].length * past.step)}`;
    return [el("time", "", time(present ? now - present : timeOf(run.index))), el("span", tone, `Store ${lane.store} ${how}`)];
  };
  const runs = (lane, pattern) => [...lane.states.matchAll(pattern)];
  const silences = past.lanes.flatMap(l => runs(l, /x+/g).slice(-1).map(run => describe(l, run, "silent", "bad")));
  const slow = past.lanes.flatMap(l => runs(l, /s+/g).map(run => [l, run])).sort(([, a], [, b]) => b[0].length - a[0].length);
  return [...silences, ...[...Map.groupBy(slow, ([l]) => l).values()].map(([[l, run]]) => describe(l, run, "slow", "warn"))];
}
