// The heat map: the key space from top to bottom, over time.

// heatRow is the row at which the user points; null if none. heatMost is the top of the scale.
let heatRow = null, heatMost = 0;
const chosenOf = (read, write) => (choice.heat === "write" ? 0 : read) + (choice.heat === "read" ? 0 : write);
const heatOf = (c, row) => chosenOf(c.read[row], c.write[row]);
const heatRows = () => past.heat.start.length;
const HEAT_LABELS = 17, NAMED_PREFIXES = 3;

// hottestRange returns the hottest range of a column, or the one that has a row. The ranges are those of the column's
// time: a region that was split later overlaps several rows, each of which has only an equal share of its traffic.
function hottestRange(c, row) {
  const all = [...c.spans || [], ...c.read.map((read, i) => [i, i + 1, read, c.write[i]])]
    .map(([first, until, read, write]) => ({ first, until, read, write, heat: chosenOf(read, write) }));
  return all.filter(r => row === null || r.first <= row && row < r.until).reduce((a, b) => b.heat > a.heat ? b : a);
}

// labelledRows returns evenly spaced rows, among which is the one that was hottest last.
function labelledRows() {
  const latest = past.heat.columns.findLast(c => c?.read.some((_, row) => heatOf(c, row)));
  const hot = latest ? hottestRange(latest, null).first : 0, every = Math.ceil(heatRows() / HEAT_LABELS);
  return [...past.heat.start.keys()].filter(row => row % every === hot % every);
}

function showHeat() {
  heatMost = 4096;
  for (const c of past.heat.columns) {
    for (let row = 0; c && row < c.read.length; row++) heatMost = Math.max(heatMost, heatOf(c, row));
  }
  text($("heatMost"), rate(heatMost));
  const room = narrow() ? 14 : 22, labels = () => abbreviate(labelledRows().map(row => start(past.heat.start[row])), room);
  const height = Math.min(260, 60 + 24 * heatRows());
  plot($("heat"), [height, room], () => ({
    ...rowOptions(heatRows, drawHeat), height,
    axis: { size: narrow() ? 100 : 150, font: "10px ui-monospace, monospace", grid: { show: false },
      splits: () => labelledRows().map(row => row + .5), values: labels },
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

// showHeatValues describes the range at the pointer, or else the hottest one. A range is at least a whole region, so
// for the present it also names the busiest prefixes.
function showHeatValues(step) {
  const c = past.heat.columns[step], keys = past.heat.start;
  if (!c) return text($("heatAt"), "Nothing was recorded at this time.");
  const pointed = heatRow !== null && heatRow < keys.length, r = hottestRange(c, pointed ? heatRow : null);
  if (!pointed && !r.heat) {
    return text($("heatAt"), c.unavailable ? "The red keys are unavailable." : "No region has reported any traffic.");
  }
  const busiest = cursor === null && !choice.to ? namedPrefixes.slice(0, NAMED_PREFIXES) : [];
  $("heatAt").replaceChildren(pointed ? "From " : "Hottest: from ", el("code", "", start(keys[r.first])), " to ",
    el("code", "", end(keys[r.until] ?? "")), ": ",
    pointed && c.unavailable?.includes(heatRow) ? "unavailable" : `reads ${rate(r.read)}, writes ${rate(r.write)}`,
    ...busiest.flatMap((p, i) => [i ? ", " : ". The busiest keys now begin with ", el("code", "", p)]));
}

onChoice("heat", heat => { remember({ heat }); showHistory(); });
