// Filters and sorts the run index. The state is kept in the URL's fragment, so it survives a visit to a report.
const PAGE_ROWS = 200;
const form = document.querySelector("#filters");
const more = document.querySelector("#more");
const body = document.querySelector(".index tbody");
const headings = [...document.querySelectorAll(".index th")];
const collator = new Intl.Collator("en", { numeric: true });

// A number, a text, or null for an empty cell.
function sortKey(cell) {
  if (!cell.matches(".num")) return [...cell.childNodes].map(node => node.textContent).join(" ").trim() || null;
  const data = cell.querySelector("data");
  return data && Number(data.value);
}

const rows = [...body.rows].map(element => {
  const keys = [...element.cells].map(sortKey);
  const text = keys.filter(key => typeof key === "string").join(" ").toLowerCase();
  const results = [...element.querySelectorAll(".pill")].map(badge => badge.textContent);
  return { element, keys, text, results, ...element.dataset };
});

let column = -1;
let descending = false;

// Empty cells come last in either direction.
function compare(left, right) {
  const [a, b] = [left.keys[column], right.keys[column]];
  if (a === null || b === null) return (a === null) - (b === null);
  return (typeof a === "number" ? a - b : collator.compare(a, b)) * (descending ? -1 : 1);
}

function show(limit = PAGE_ROWS) {
  const { text, kind, result, top } = form.elements;
  const words = text.value.toLowerCase().split(/\s+/);
  const matching = rows.filter(row =>
    words.every(word => row.text.includes(word))
    && (!kind.value || row.kind === kind.value)
    && (!result.value || row.results.includes(result.value))
    && !(top.checked && row.nested === "true"));
  headings.forEach(heading => heading.removeAttribute("aria-sort"));
  if (headings[column]) {
    matching.sort(compare);
    headings[column].setAttribute("aria-sort", descending ? "descending" : "ascending");
  }
  body.replaceChildren(...matching.slice(0, limit).map(row => row.element));
  form.querySelector("output").value = `${matching.length} of ${rows.length} match`;
  more.hidden = matching.length <= limit;
}

function update() {
  show();
  const state = new URLSearchParams([...new FormData(form), ["sort", column], ["descending", descending]]);
  history.replaceState(null, "", `#${state}`);
}

function restore() {
  const state = new URLSearchParams(location.hash.slice(1));
  for (const name of ["text", "kind", "result"]) form.elements[name].value = state.get(name) ?? "";
  form.elements.top.checked = state.has("top");
  column = Number(state.get("sort") ?? -1);
  descending = state.get("descending") === "true";
  show();
}

headings.forEach((heading, index) => {
  const button = document.createElement("button");
  button.append(...heading.childNodes);
  heading.append(button);
  button.onclick = () => {
    descending = column === index && !descending;
    column = index;
    update();
  };
});
form.oninput = update;
form.onsubmit = event => event.preventDefault();
more.onclick = () => show(2 * body.rows.length);
window.onhashchange = restore;
restore();
form.hidden = false;
