// What all plots share: the time axis, the marks of events, the cursor and the zoom. The library is uPlot.

// past is the latest answer about the history, and cursor the time at which the user points; null if nowhere.
let past = null, cursor = null;
const plots = new Map(); // by container
const timeOf = step => past.from + step * past.step;
const stepAt = ms => Math.max(0, Math.min(past.steps - 1, Math.floor((ms - past.from) / past.step)));
const middles = () => Array.from({ length: past.steps }, (_, i) => timeOf(i + .5));
const narrowWindow = matchMedia("(max-width: 640px)"), narrow = () => narrowWindow.matches;
const TICKS = [30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200].map(s => 1000 * s);
const tickLabel = (t, incr) => clock(t) === "00:00:00" ? weekday(t) : clock(t).slice(0, incr < 60000 ? 8 : 5);

function axis(more) {
  return {
    stroke: css("--soft"), font: "11px " + css("--font"), gap: 4, ticks: { show: false },
    grid: { stroke: css("--line"), width: 1 }, ...more,
  };
}

// measure reads the widths of all containers at once. Between two plots, each query would lay out the page again.
const widths = new Map();
function measure(boxes) { for (const box of boxes) widths.set(box, box.clientWidth); }

// plot shows data in a container. It creates the plot again only if shape has changed, on which options may depend.
function plot(box, shape, options, data) {
  const width = widths.get(box);
  if (!changed(box, [shape, width, dark.matches])) return plots.get(box).setData(data);
  plots.get(box)?.destroy();
  const o = options(), timeAxis = axis({
    size: 22, space: 70, incrs: TICKS, grid: { show: false }, ticks: { stroke: css("--line"), width: 1, size: 4 }, gap: 2,
    values: (u, ticks, i, space, incr) => ticks.map(t => // a label at the right edge would be cut off
      u.valToPos(t, "x", true) > (u.width - 26) * devicePixelRatio ? "" : tickLabel(t, incr)),
  });
  const u = new uPlot({
    width, height: o.height, ms: 1, padding: [o.top ?? 8, 14, 0, 0], legend: { show: false },
    cursor: { y: false, points: { show: !o.draw, size: 6 }, drag: { x: true, y: false, setScale: false, dist: 8 } },
    scales: { x: { range: () => [timeOf(0), timeOf(past.steps)] }, y: o.scale },
    axes: [timeAxis, axis(o.axis)], series: [{}, ...o.series],
    hooks: { draw: [o.draw || drawOutages, u => drawMarks(u, o.flags)], setSelect: [zoomToSelection] },
  }, data, box);
  plots.set(box, u);
  for (const type of ["pointermove", "pointerdown"]) {
    u.over.addEventListener(type, e => {
      const area = u.over.getBoundingClientRect();
      o.point?.(u.posToVal(e.clientY - area.top, "y"));
      moveCursor(u.posToVal(e.clientX - area.left, "x"), u);
    });
  }
  u.over.addEventListener("pointerleave", e => { if (e.pointerType !== "touch") { o.point?.(null); moveCursor(null); } });
}

function zoomToSelection(u) {
  const { left, width } = u.select;
  u.setSelect({ left: 0, width: 0, top: 0, height: 0 }, false);
  if (width > 0) zoom(u.posToVal(left, "x"), u.posToVal(left + width, "x"));
}

// moveCursor moves the cursor of all plots. That of source follows the pointer by itself.
function moveCursor(to, source) {
  cursor = to;
  for (const u of plots.values()) {
    if (u !== source) u.setCursor(to === null ? { left: -10, top: -10 } : { left: u.valToPos(to, "x"), top: 1 }, false);
  }
  showValues();
}

// unavailable returns the number of unavailable regions in each step. A leader of an earlier release sends none.
const unavailable = () => past.series.unavailable || [];
// outages returns the first step and the end of each time in which regions were unavailable.
const outages = () => [...unavailable().map(n => n ? "x" : "-").join("").matchAll(/x+/g)]
  .map(run => [run.index, run.index + run[0].length]);

// drawOutages tints these times. The lines alone would look like those of an idle cluster.
function drawOutages(u) {
  const x = step => u.valToPos(timeOf(step), "x", true);
  u.ctx.save();
  u.ctx.fillStyle = css("--bad"); u.ctx.globalAlpha = .16;
  for (const [first, until] of outages()) u.ctx.fillRect(x(first), u.bbox.top, Math.max(2, x(until) - x(first)), u.bbox.height);
  u.ctx.restore();
}

// drawMarks draws a line at each event that is trouble. With flags, it draws all events, with a flag on top.
function drawMarks(u, flags) {
  const g = u.ctx, { left, top, width, height } = u.bbox, px = devicePixelRatio, drawn = new Set();
  const colours = { bad: css("--bad"), warn: css("--amber"), good: css("--good"), info: css("--link") };
  g.save();
  for (const tone of flags ? ["info", "good", "warn", "bad"] : ["info", "warn", "bad"]) {
    g.strokeStyle = g.fillStyle = colours[tone]; g.lineWidth = px; g.setLineDash([3 * px, 3 * px]);
    for (const e of markedEvents) {
      const x = Math.round(Math.min(left + width, Math.max(left, u.valToPos(e.first, "x", true)))) + .5;
      if ((EVENT_TONES[e.kind] || "info") !== tone || drawn.has(tone + x)) continue;
      drawn.add(tone + x);
      g.globalAlpha = .55; g.beginPath(); g.moveTo(x, top); g.lineTo(x, top + height); g.stroke();
      if (!flags) continue;
      g.globalAlpha = 1; g.beginPath();
      g.moveTo(x, top); g.lineTo(x - 5 * px, top - 9 * px); g.lineTo(x + 5 * px, top - 9 * px); g.fill();
    }
  }
  g.restore();
}

// rowOptions are those of a plot with rows from top to bottom, which draw paints itself.
const rowOptions = (rowCount, draw) => ({
  scale: { range: () => [0, rowCount()], dir: -1 }, series: [{ paths: () => null, points: { show: false } }], draw,
});
const rowData = () => [middles(), Array(past.steps).fill(0)];
// stepEdges returns the canvas positions of the boundaries between all steps.
const stepEdges = u => Array.from({ length: past.steps + 1 }, (_, i) => Math.round(u.valToPos(timeOf(i), "x", true)));
