// The heat map: the key space from top to bottom, over time.

// heatRow is the row at which the user points; null if none.
let heatBy = "both", heatRow = null;
const heatOf = (c, row) => (heatBy === "write" ? 0 : c.read[row]) + (heatBy === "read" ? 0 : c.write[row]);
const heatTop = () =>
  past.heat.columns.reduce((top, c) => c ? Math.max(top, ...c.read.map((_, row) => heatOf(c, row))) : top, 4096);
const heatRows = () => past.heat.start.length;
const HEAT_LABELS = 17;

function showHeat() {
  text($("heatMost"), rate(heatTop()));
  const labelled = () => [...past.heat.start.keys()].filter(row => row % Math.ceil(heatRows() / HEAT_LABELS) === 0);
  const label = row => {
    const key = start(past.heat.start[row]), room = narrow() ? 14 : 22;
    return key.length > room ? key.slice(0, room - 1) + "…" : key;
  };
  const height = Math.min(260, 60 + 24 * heatRows());
  plot($("heat"), height, () => ({
    ...rowOptions(heatRows, drawHeat), height,
    axis: { size: narrow() ? 100 : 150, font: "10px ui-monospace, monospace", grid: { show: false },
      splits: () => labelled().map(row => row + .5), values: () => labelled().map(label) },
    point: y => { heatRow = y === null ? null : Math.max(0, Math.min(heatRows() - 1, Math.floor(y))); },
  }), rowData());
}

function drawHeat(u) {
  const g = u.ctx, x = stepEdges(u), top = heatTop(), bad = css("--bad"), SHADES = 255;
  const y = Array.from({ length: heatRows() + 1 }, (_, row) => Math.round(u.valToPos(row, "y", true)));
  const shades = Array.from({ length: SHADES + 1 }, (_, i) => colour((i / SHADES) ** 2, 1));
  g.save();
  past.heat.columns.forEach((c, i) => c?.read.forEach((_, row) => {
    g.fillStyle = c.unavailable?.includes(row) ? bad : shades[Math.round(SHADES * Math.sqrt(heatOf(c, row) / top))];
    g.fillRect(x[i], y[row], x[i + 1] - x[i], y[row + 1] - y[row]);
  }));
  g.restore();
}

// showHeatValues describes the row at the pointer, or else the hottest one.
function showHeatValues(step) {
  const c = past.heat.columns[step], keys = past.heat.start;
  if (!c) return text($("heatAt"), "Nothing was recorded at this time.");
  const pointed = heatRow !== null && heatRow < keys.length;
  const row = pointed ? heatRow : [...keys.keys()].reduce((a, b) => heatOf(c, b) > heatOf(c, a) ? b : a);
  if (!pointed && !heatOf(c, row)) return text($("heatAt"), "No region has reported any traffic.");
  $("heatAt").replaceChildren(pointed ? "From " : "Hottest: from ", el("code", "", start(keys[row])), " to ",
    el("code", "", end(keys[row + 1])), ": ",
    c.unavailable?.includes(row) ? "unavailable" : `reads ${rate(c.read[row])}, writes ${rate(c.write[row])}`);
}

onChoice("heat", value => { heatBy = value; showHistory(); });
