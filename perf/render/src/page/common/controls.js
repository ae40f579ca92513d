// Adds the zoom and export controls. They are not part of the HTML, so a page without scripts has no dead buttons.
const RELOAD_MS = 5000;

function addElement(parent, name, properties) {
  return parent.appendChild(Object.assign(document.createElement(name), properties));
}

function sectionTitle(element) {
  return element.closest("section")?.querySelector("h2")?.textContent ?? document.title;
}

const allZooms = [];

// Charts with the same time axis zoom together, so that a stall stays aligned across them.
function zoomTogether(zoom, ...range) {
  for (const other of allZooms) {
    if (other === zoom || (zoom.seconds && Math.abs(other.seconds - zoom.seconds) < 0.01)) other.show(...range);
  }
}

for (const figure of document.querySelectorAll("figure:has(.plot)")) {
  const charts = [...figure.querySelectorAll(".plot")], bar = addElement(figure, "div", { className: "controls" });
  const button = (textContent, title, onclick) => addElement(bar, "button", { textContent, title, onclick });
  const zooms = charts.map(ChartZoom.of).filter(Boolean);
  allZooms.push(...zooms);
  for (const zoom of zooms) zoom.onDrag((from, to) => zoomTogether(zoom, from, to));
  if (zooms.length) {
    addElement(bar, "span", { textContent: "Drag to zoom" });
    button("Reset zoom", "Show the whole axis", () => zooms.forEach(zoom => zoomTogether(zoom))).className = "reset";
  }
  const intervals = figure.parentElement.querySelector(":scope > [data-intervals]");
  if (intervals) {
    button("CSV", "Save throughput and latency over time", () => saveCsv(sectionTitle(figure), intervalLines(intervals)));
  }
  button("SVG", "Save this chart", () => {
    for (const chart of charts.filter(chart => chart.getClientRects().length)) {
      saveFile(`${sectionTitle(figure)} ${chart.getAttribute("aria-label")}`, "svg", "image/svg+xml", standaloneSvg(chart));
    }
  });
}

for (const table of document.querySelectorAll(".card > table")) {
  const onclick = () => saveCsv(sectionTitle(table), tableLines(table));
  const bar = addElement(table.parentElement, "div", { className: "controls" });
  addElement(bar, "button", { textContent: "CSV", title: "Save this table", onclick });
}

function unfold(hash) {
  const target = document.getElementById(hash.slice(1));
  for (let fold = target?.closest("details"); fold; fold = fold.parentElement.closest("details")) fold.open = true;
  target?.scrollIntoView();
}

addEventListener("click", event => unfold(event.target.closest("a[href^='#']")?.getAttribute("href") ?? ""));
addEventListener("hashchange", () => unfold(location.hash));

const folds = [...document.querySelectorAll("details")], foldTitle = fold => fold.firstElementChild.textContent;

addEventListener("beforeprint", () => {
  const closed = folds.filter(fold => !fold.open);
  closed.forEach(fold => fold.open = true);
  addEventListener("afterprint", () => closed.forEach(fold => fold.open = false), { once: true });
});

// Rendering takes CPU time from a local benchmark, so a hidden tab does not reload. Nor does a zoomed page.
function reloadIfWatched() {
  if (document.hidden || document.querySelector(".zoomed, .selection")) return;
  history.replaceState({ unfolded: folds.filter(fold => fold.open).map(foldTitle) }, "");
  location.reload();
}

if (history.state) folds.forEach(fold => fold.open = history.state.unfolded.includes(foldTitle(fold)));
else unfold(location.hash);
if (document.getElementById("running")) setInterval(reloadIfWatched, RELOAD_MS);
