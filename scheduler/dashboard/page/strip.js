// The strip of all regions as they are now.

let strip = null, at = -1, chosen = null, zooms = [{ start: "", end: "" }], edges = [];
const canvas = $("strip"), g = canvas.getContext("2d");
const range = () => zooms[zooms.length - 1];
const buckets = () => Math.max(128, Math.min(1000, Math.floor(canvas.clientWidth / 4)));
const heats = { both: b => b.both_most, read: b => b.read_most, write: b => b.write_most, size: b => b.size / b.n };
function hottestOf() { return Math.max(choice.by === "size" ? 1 << 20 : 4096, ...strip.buckets.map(heats[choice.by])); }
const endOf = i => i + 1 < strip.buckets.length ? strip.buckets[i + 1].start : strip.end;
// follow finds the chosen piece in a new strip, in which it may have another index. Hidden keys have no order.
function follow() {
  if (chosen === HIDDEN) at = Math.min(at, strip.buckets.length - 1);
  else at = chosen === null ? -1 : strip.buckets.findLastIndex(b => b.start <= chosen);
}
const canZoom = () => strip.buckets.at(-1).start !== HIDDEN;
function showStrip() {
  draw();
  text($("from"), start(strip.start)); text($("to"), end(strip.end));
  $("out").hidden = zooms.length < 2;
  text($("most"), choice.by === "size" ? bytes(hottestOf()) + " a region" : rate(hottestOf()) + " in one region");
  const w = Math.max(0, ...strip.buckets.map(b => b.n));
  text($("shown"), `${many(strip.regions, "region")} here` + (w > 1 ? `, up to ${count(w)} in one piece, which has the colour of its hottest` : ""));
  canvas.setAttribute("aria-valuemax", Math.max(0, strip.buckets.length - 1));
  canvas.setAttribute("aria-valuenow", Math.max(0, at)); canvas.ariaValueText = at < 0 ? null : about(at);
  rows("hottest", strip.hottest, r => r.id, r => [
    { region: r.id, cls: "tight" }, { t: start(r.start), code: true, cls: "wide" }, { t: r.leader ? "store " + r.leader : "unknown", cls: "tight" },
    { t: rate(r.read.bytes), cls: "tight" }, { t: rate(r.write.bytes), cls: "tight" }, { t: bytes(r.size), cls: "tight" },
  ], "No region has any traffic.");
}
function draw() {
  if (!strip) return;
  const dpr = devicePixelRatio || 1, w = canvas.clientWidth, h = canvas.clientHeight, band = 6, top = hottestOf();
  if (canvas.width !== Math.round(w * dpr) || canvas.height !== Math.round(h * dpr)) { canvas.width = Math.round(w * dpr); canvas.height = Math.round(h * dpr); }
  g.setTransform(dpr, 0, 0, dpr, 0, 0); g.clearRect(0, 0, w, h);
  const bad = css("--bad"), amber = css("--amber"), soft = css("--soft"), gap = w / strip.buckets.length >= 5 ? 1 : 0;
  edges = [0];
  let n = 0;
  strip.buckets.forEach((b, i) => {
    const x = edges[i]; n += b.n;
    const next = w * n / strip.regions; edges.push(next);
    g.fillStyle = b.unavailable ? bad : colour(heats[choice.by](b), top);
    g.fillRect(x, 0, Math.max(1, next - x - gap), h - band - 3);
    const trouble = b.unavailable ? bad : b.down || b.degraded ? amber : b.pending || b.leaderless || b.holes ? soft : "";
    if (trouble) { g.fillStyle = trouble; g.fillRect(x, h - band, Math.max(2, next - x - gap), band); }
  });
  if (at >= 0 && at < strip.buckets.length) {
    g.strokeStyle = css("--ink"); g.lineWidth = 2;
    g.strokeRect(edges[at] + 1, 1, Math.max(2, edges[at + 1] - edges[at] - gap - 2), h - band - 5);
  }
}
function under(e) {
  const x = e.clientX - canvas.getBoundingClientRect().left;
  return strip ? Math.min(strip.buckets.length - 1, edges.findIndex((edge, i) => i > 0 && x < edge) - 1) : -1;
}
function about(i) {
  const b = strip.buckets[i], odd = [[b.unavailable, "unavailable: too many replicas are on stores that do not report"], [b.leaderless, "without a leader"], [Math.max(b.down || 0, b.degraded || 0), "with a replica down"], [b.pending, "with a replica that is not caught up"]].filter(([n]) => n).map(([n, t]) => `${b.n > 1 ? n + " " : ""}${t}`);
  return `${b.n > 1 ? many(b.n, "region") : "Region " + b.region}\n${start(b.start)} to ${end(endOf(i))}\n${bytes(b.size)}, ${count(b.keys)} keys · reads ${rate(b.read)} · writes ${rate(b.write)}` +
    (odd.length ? "\n" + odd.join(", ") : "") + (b.holes ? "\na hole before or in it: no store has reported a region there" : "");
}
canvas.addEventListener("pointermove", e => {
  const i = under(e), tip = $("tip");
  tip.style.display = i < 0 || e.pointerType === "touch" ? "none" : "block";
  if (i < 0) return;
  tip.textContent = about(i);
  tip.style.left = Math.max(4, Math.min(e.clientX + 12, innerWidth - tip.offsetWidth - 8)) + "px"; tip.style.top = e.clientY + 16 + "px";
});
canvas.addEventListener("pointerleave", () => { $("tip").style.display = "none"; });
canvas.addEventListener("click", e => go(under(e)));
canvas.addEventListener("dblclick", () => into());
canvas.addEventListener("keydown", e => {
  const last = strip ? strip.buckets.length - 1 : -1, to = { ArrowLeft: at - 1, ArrowDown: at - 1, ArrowRight: at + 1, ArrowUp: at + 1, Home: 0, End: last, PageDown: at + 10, PageUp: at - 10 }[e.key];
  if (to !== undefined) { e.preventDefault(); go(Math.max(0, Math.min(last, to))); }
  if (e.key === "Enter") into();
  if (e.key === "Escape") out();
});
function go(i) {
  if (!strip || i < 0 || i >= strip.buckets.length) return;
  const b = strip.buckets[i];
  at = i; chosen = b.start;
  pick(b.n === 1 ? { id: b.region } : PIECE);
}
// rezoom chooses the piece at a key in the next strip. The button that has called it disappears, and would drop the focus.
function rezoom(key) {
  at = -1; chosen = key; picked = PIECE;
  canvas.focus({ preventScroll: true });
  poll();
}
function into() {
  if (at < 0 || strip.buckets[at].n < 2 || !canZoom()) return;
  zooms.push({ start: strip.buckets[at].start, end: endOf(at) });
  rezoom(range().start);
}
function out() { if (zooms.length > 1) rezoom(zooms.pop().start); }
$("out").onclick = out;
onChoice("by", by => { remember({ by }); if (strip) showStrip(); });
let width = canvas.clientWidth;
new ResizeObserver(() => { draw(); if (canvas.clientWidth && Math.abs(canvas.clientWidth - width) > 40) { width = canvas.clientWidth; poll(); } }).observe(canvas);
dark.addEventListener("change", () => { if (strip) showStrip(); });
