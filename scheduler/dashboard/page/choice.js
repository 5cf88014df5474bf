// What the user has chosen to see. The page's address keeps it, for a reload and for sharing.

// view is "cluster", "stores" or a store's ID. from and to are set while the user has zoomed into the history. heat and
// by name what colours the heat map and the strip.
const choice = { minutes: 60, view: "cluster", from: 0, to: 0, heat: "both", by: "both" };
const radios = name => [...document.getElementsByName(name)];

function readAddress() {
  const saved = new URLSearchParams(location.hash.slice(1)), whole = name => Math.max(0, parseInt(saved.get(name)) || 0);
  choice.minutes = Math.min(1440, whole("minutes") || 60);
  choice.view = /^(stores|\d{1,15})$/.test(saved.get("view")) ? saved.get("view") : "cluster";
  [choice.from, choice.to] = whole("from") < whole("to") && whole("to") < 2 ** 53 ? [whole("from"), whole("to")] : [0, 0];
  for (const name of ["heat", "by"]) {
    const input = radios(name).find(input => input.value === saved.get(name)) ?? radios(name)[0];
    input.checked = true; choice[name] = input.value;
  }
}
readAddress();
addEventListener("hashchange", () => { readAddress(); poll(); });

function remember(change) {
  Object.assign(choice, change);
  history.replaceState(null, "", "#" + new URLSearchParams(Object.entries(choice).filter(([, v]) => v)));
}
// choose is remember for a change that needs other data.
function choose(change) { remember(change); poll(); }

// onChoice calls f with the value of the radio button that the user chooses.
function onChoice(name, f) {
  for (const input of radios(name)) input.onchange = () => f(input.value);
}
