// Elements and tables. All text enters the page as text nodes, never as markup.

const $ = id => document.getElementById(id);
const dark = matchMedia("(prefers-color-scheme: dark)");
// css returns a variable of the style. It keeps the values, because each query would compute the styles of the page.
const cssValues = { true: {}, false: {} };
const css = name =>
  cssValues[dark.matches][name] ??= getComputedStyle(document.documentElement).getPropertyValue(name).trim();
function el(tag, cls, ...kids) {
  const e = document.createElement(tag);
  if (cls) e.className = cls;
  e.append(...kids);
  return e;
}
function text(e, s) { if (e.textContent !== s) e.textContent = s; }
// changed reports whether an element shows something else than what, and remembers what.
function changed(e, what) {
  const before = e.shows;
  return before !== (e.shows = JSON.stringify(what));
}
const button = (label, title, onclick) => Object.assign(el("button", "", label), { type: "button", title, onclick });
// withCommands turns the `commands` in a text into code elements.
const withCommands = s => s.split("`").map((part, i) => i % 2 ? el("code", "", part) : part);
// entries updates the options of a select, which are pairs of a value and a label.
function entries(select, list) {
  const value = select.selectedOptions[0]?.value;
  if (!changed(select, list)) return;
  select.replaceChildren(...list.map(([v, label]) => new Option(label, v, false, String(v) === value)));
}
function swatch(colour) {
  const i = el("i", "key");
  i.style.background = colour;
  return i;
}

// A cell is text, or {t: text, tone, sub: small print, subtone, bar: 0 to 1, full, cls, region: id, store: id, code}.
function fill(td, c) {
  if (typeof c !== "object") c = { t: c };
  td.className = c.cls || "";
  if (c.region) td.replaceChildren(button(String(c.region), "show region " + c.region, () => showRegion(c.region)));
  else if (c.store) td.replaceChildren(button("Store " + c.store, "show its charts", () => showStore(c.store)));
  else td.replaceChildren(el(c.code ? "code" : "span", c.tone, c.t));
  if (c.bar !== undefined) {
    const i = el("i", c.bar > .9 && c.full ? "bad" : ""), bar = el("span", "bar", i);
    i.style.width = 100 * Math.min(1, c.bar) + "%";
    bar.ariaHidden = "true";
    td.append(bar);
  }
  if (c.sub) td.append(el("small", c.subtone, c.sub));
}
const tight = t => ({ t, cls: "tight" });

// arrange makes list the children of parent. It moves as few as possible, so that the focus remains.
function arrange(parent, list) {
  list.forEach((e, i) => { if (parent.children[i] !== e) parent.insertBefore(e, parent.children[i] || null); });
  while (parent.children.length > list.length) parent.lastElementChild.remove();
}

// rows updates a table. It changes only the cells that differ, so that the selection and the focus remain.
function rows(id, items, key, cells, none) {
  const table = $(id), body = table.tBodies[0], names = table.dataset.columns.split(",");
  const old = new Map([...body.rows].map(tr => [tr.dataset.key, tr]));
  table.classList.toggle("empty", !items.length);
  if (changed(body, items.length ? "" : none) && !items.length) {
    body.replaceChildren(el("tr", "", el("td", "soft wide", ...withCommands(none))));
  }
  if (!items.length) return;
  arrange(body, items.map(item => {
    const k = String(key(item)), tr = old.get(k) || Object.assign(el("tr"), { role: "row" });
    old.delete(k);
    tr.dataset.key = k;
    cells(item).forEach((spec, i) => {
      const td = tr.cells[i] || tr.insertCell();
      if (!changed(td, spec)) return;
      td.role = "cell"; td.dataset.label = names[i]; fill(td, spec);
    });
    return tr;
  }));
}

// The explicit roles keep a table a table for screen readers when a narrow window shows it as blocks.
for (const table of document.querySelectorAll("table")) {
  const role = (name, e) => Object.assign(e, { role: name });
  const heads = table.dataset.columns.split(",").map(name => role("columnheader", el("th", "", name)));
  role("table", table).append(
    role("rowgroup", el("thead", "", role("row", el("tr", "", ...heads)))), role("rowgroup", el("tbody")));
}

// Traffic is blue, so that red and amber mean only trouble.
const RAMPS = {
  light: [[237, 240, 244], [190, 222, 240], [98, 170, 226], [48, 102, 200], [40, 34, 128]],
  dark: [[33, 40, 51], [32, 62, 112], [44, 112, 196], [84, 190, 226], [226, 250, 236]],
};
const ramp = () => RAMPS[dark.matches ? "dark" : "light"];
// channels returns red, green and blue of a value on a logarithmic scale up to top.
function channels(v, top) {
  const r = ramp(), x = Math.log1p(v / top * 100) / Math.log1p(100) * (r.length - 1);
  const i = Math.min(r.length - 2, Math.floor(x));
  return r[i].map((c, k) => Math.round(c + (r[i + 1][k] - c) * (x - i)));
}
const colour = (v, top) => `rgb(${channels(v, top).join(" ")})`;
function paintRamps() {
  const stops = ramp().map(c => `rgb(${c.join(" ")})`).join(", ");
  for (const e of document.querySelectorAll(".ramp")) e.style.background = `linear-gradient(to right, ${stops})`;
}
paintRamps();
dark.addEventListener("change", paintRamps);
