// Saves charts as SVG files, and tables and timelines as CSV files.
const SVG_PROPERTIES = [
  "fill", "fill-opacity", "stroke", "stroke-width", "stroke-opacity", "stroke-dasharray", "stroke-linecap",
  "stroke-linejoin", "opacity", "paint-order", "vector-effect", "shape-rendering", "display",
];
const TEXT_PROPERTIES = ["font-family", "font-size", "font-weight", "text-anchor", "transform"];

function svgElement(chart, name, attributes) {
  const element = document.createElementNS(chart.namespaceURI, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return element;
}

function saveFile(title, extension, type, content) {
  const link = document.createElement("a");
  const words = title.toLowerCase().match(/[a-z0-9]+/g) ?? ["report"];
  link.download = `${[...new Set(words)].join("-").slice(0, 80)}.${extension}`;
  link.href = URL.createObjectURL(new Blob([content], { type }));
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

// Spreadsheets evaluate text that starts like a formula even if it is quoted, unless an apostrophe precedes it.
function csvField(value) {
  if (typeof value !== "string") return value ?? "";
  return `"${value.replace(/^(?=\s*[=+\-@])/, "'").replaceAll('"', '""')}"`;
}

function saveCsv(title, lines) {
  // Without a byte order mark, Excel does not read the file as UTF-8.
  saveFile(title, "csv", "text/csv", "\ufeff" + lines.map(line => line.map(csvField).join(",") + "\r\n").join(""));
}

function cellValue(cell) {
  const copy = cell.cloneNode(true);
  for (const part of copy.querySelectorAll("small, br, .pill")) part.replaceWith(` ${part.textContent} `);
  const text = copy.textContent.replace(/\s+/g, " ").trim();
  if (text === "–") return null;
  return cell.matches(".num") && /^-?\d[\d,]*(\.\d+)?$/.test(text) ? Number(text.replaceAll(",", "")) : text;
}

// Displayed values are rounded and vary in their unit, so the exact values follow in additional columns.
function tableLines(table) {
  const grid = [...table.rows].filter(row => !row.hidden)
    .map(row => [...row.cells].flatMap(cell => [cell, ...Array(cell.colSpan - 1).fill(null)]));
  const columns = [...Array(Math.max(0, ...grid.map(cells => cells.length))).keys()];
  const lines = grid.map(cells => columns.map(at => cells[at] && cellValue(cells[at])));
  for (const at of table.tHead ? columns : []) {
    const exact = grid.map(cells => cells[at]?.querySelector(".num data"));
    if (!exact.some(Boolean)) continue;
    const unit = exact.every(data => !data || /_us(\.|$)(?!.*count$)/.test(data.dataset.key)) ? "µs" : "exact";
    lines.forEach((line, row) => line.push(row ? exact[row] && JSON.parse(exact[row].value) : `${line[at]} (${unit})`));
  }
  return lines;
}

function intervalLines(element) {
  const { columns, runs } = JSON.parse(element.dataset.intervals);
  return [columns, ...runs.flatMap(([name, values]) => values.map(row => [name, ...row]))];
}

function copyStyle(from, to) {
  const style = getComputedStyle(from);
  for (const name of [...SVG_PROPERTIES, ...(from.matches("text") ? TEXT_PROPERTIES : [])]) {
    to.style.setProperty(name, style.getPropertyValue(name));
  }
}

// The file has neither the page's style sheet nor its HTML legend, so both are copied into the image.
function standaloneSvg(chart) {
  const copy = chart.cloneNode(true), originals = chart.querySelectorAll("*"), figure = chart.closest("figure");
  copy.querySelectorAll("*").forEach((element, at) => {
    copyStyle(originals[at], element);
    element.removeAttribute("href");
  });
  const { color, backgroundColor, fontFamily } = getComputedStyle(figure);
  const legend = figure.querySelector(".keys") ?? figure.closest(".overlay")?.querySelector(".keys");
  let { width, height } = chart.viewBox.baseVal;
  for (const label of legend?.querySelectorAll("label:has(path)") ?? []) {
    height += 20;
    const swatch = svgElement(chart, "path", { d: `M62 ${height - 4}h26` });
    const name = svgElement(chart, "text", { x: 96, y: height, fill: color, "font-size": 13, "font-family": fontFamily });
    copyStyle(label.querySelector("path"), swatch);
    name.textContent = label.textContent;
    copy.append(swatch, name);
  }
  const frame = { x: -24, y: 0, width: width + 48, height: height + 16 };
  copy.prepend(svgElement(chart, "rect", { ...frame, fill: backgroundColor }));
  copy.setAttribute("viewBox", Object.values(frame).join(" "));
  for (const name of ["width", "height"]) copy.setAttribute(name, frame[name]);
  return new XMLSerializer().serializeToString(copy);
}
