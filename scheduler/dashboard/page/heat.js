// The heat map: the key space from top to bottom, over time.

// heatRow is the row at which the user points; null if none. heatMost is the top of the scale.
let heatBy = "both", heatRow = null, heatMost = 0;
const heatOf = (c, row) => (heatBy === "write" ? 0 : c.read[row]) + (heatBy === "read" ? 0 : c.write[row]);
const heatRows = () => past.heat.start.length;
const HEAT_LABELS = 17;

function showHeat() {
  heatMost = 4096;
  for (const c of past.heat.columns) {
    for (let row = 0; c && row < c.read.length; row++) heatMost = Math.max(heatMost, heatOf(c, row));
  }
  text($("heatMost"), rate(heatMost));
  const labelled = () => [...past.heat.start.keys()].filter(row => row % Math.ceil(heatRows() / HEAT_LABELS) === 0);
  const room = narrow() ? 14 : 22, label = row => {
    const key = start(past.heat.start[row]);
    return key.length > room ? key.slice(0, room - 1) + "…" : key;
  };
  const height = Math.min(260, 60 + 24 * heatRows());
  plot($("heat"), [height, room], () => ({
    ...rowOptions(heatRows, drawHeat), height,
    axis: { size: narrow() ? 100 : 150, font: "10px ui-monospace, monospace", grid: { show: false },
      splits: () => labelled().map(row => row + .5), values: () => labelled().map(label) },
    point: y => { heatRow = y === null ? null : Math.max(0, Math.min(heatRows() - 1, Math.floor(y))); },
  }), rowData());
}

// drawHeat stretches an image with one pixel for each cell. A rectangle for each would be 35,000 calls.
function drawHeat(u) {
  const SHADES = 255, rows = heatRows(), { left, top, width, height } = u.bbox;
  const shades = Array.from({ length: SHADES + 1 }, (_, i) => [...channels((i / SHADES) ** 2, 1), 255]);
  const image = new ImageData(past.steps, rows), pixels = image.data;
  past.heat.columns.forEach((c, i) => {
    for (let row = 0; c && row < rows; row++) {
      const shade = shades[Math.round(SHADES * Math.sqrt(heatOf(c, row) / heatMost))];
      for (let k = 0; k < 4; k++) pixels[4 * (row * past.steps + i) + k] = shade[k];
    }
  });
  const cells = new OffscreenCanvas(past.steps, rows);
  cells.getContext("2d").putImageData(image, 0, 0);
  u.ctx.save();
  u.ctx.imageSmoothingEnabled = false;
  u.ctx.drawImage(cells, left, top, width, height);
  // With more steps than pixels, the image omits some. An outage must show, however short it was.
  const x = stepEdges(u), y = row => Math.round(top + row * height / rows);
  u.ctx.fillStyle = css("--bad");
  past.heat.columns.forEach((c, i) => c?.unavailable?.forEach(row =>
    u.ctx.fillRect(x[i], y(row), Math.max(1, x[i + 1] - x[i]), y(row + 1) - y(row))));
  u.ctx.restore();
}

// showHeatValues describes the row at the pointer, or else the hottest one.
function showHeatValues(step) {
  const c = past.heat.columns[step], keys = past.heat.start;
  if (!c) return text($("heatAt"), "Nothing was recorded at this time.");
  const pointed = heatRow !== null && heatRow < keys.length;
  const row = pointed ? heatRow : [...keys.keys()].reduce((a, b) => heatOf(c, b) > heatOf(c, a) ? b : a);
  if (!pointed && !heatOf(c, row)) {
    return text($("heatAt"), c.unavailable ? "The red keys are unavailable." : "No region has reported any traffic.");
  }
  $("heatAt").replaceChildren(pointed ? "From " : "Hottest: from ", el("code", "", start(keys[row])), " to ",
    el("code", "", end(keys[row + 1])), ": ",
    c.unavailable?.includes(row) ? "unavailable" : `reads ${rate(c.read[row])}, writes ${rate(c.write[row])}`);
}

onChoice("heat", value => { heatBy = value; showHistory(); });
