// Refreshes the page in place, and draws charts from the differences between the brokers' counters.
"use strict";

const REFRESH_MS = 2000;
const TIMEOUT_MS = 10000;
const HISTORY_MS = 10 * 60000;
// A longer pause between two samples, for example in a hidden tab, leaves a gap in the lines.
const GAP_MS = 45000;

const rounded = value => Number(value.toPrecision(3));

const scaled = units => value => {
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, rounded(value))) / 3));
  return rounded(value / 1000 ** power) + units[power];
};
const count = scaled(["", "k", "M", "G", "T"]);
const byteRate = scaled([" B/s", " kB/s", " MB/s", " GB/s"]);
const latency = scaled([" µs", " ms", " s"]);
const age = s => s < 1000 ? `${rounded(s)} s` : s < 60000 ? `${rounded(s / 60)} min` : `${rounded(s / 3600)} h`;

// Each series computes its value from `pairs`, the previous and current traffic of each broker. Null means unknown.
const rate = key => pairs => pairs.length === 0 ? null : pairs.reduce(
  (sum, [before, now]) => sum + Math.max(0, now[key] - before[key]) * 1000 / (now.at_ms - before.at_ms), 0);

const gauge = key => (_, gauges) => gauges?.[key] ?? null;

const percentile = (key, share) => pairs => {
  const buckets = pairs
    .flatMap(([before, now]) => Object.entries(now[key]).map(([bound, n]) => [Number(bound), n - (before[key][bound] ?? 0)]))
    .filter(([, n]) => n > 0)
    .sort(([a], [b]) => a - b);
  let rank = Math.ceil(share * buckets.reduce((sum, [, n]) => sum + n, 0));
  return buckets.find(([, n]) => (rank -= n) <= 0)?.[0] ?? null;
};

const percentiles = key => ({ p50: percentile(key, 0.5), p99: percentile(key, 0.99), "p99.9": percentile(key, 0.999) });
const clients = { Produced: rate("produced_bytes"), Consumed: rate("fetched_bytes") };

const CHARTS = {
  throughput: { title: "Throughput", format: byteRate, series: { ...clients, Replicated: rate("replicated_bytes") } },
  clientThroughput: { title: "Throughput", format: byteRate, series: clients },
  records: { title: "Records per second", format: count, series: { Produced: rate("produced_records") } },
  produceLatency: { title: "Produce latency", format: latency, series: percentiles("produce_latency") },
  fetchLatency: { title: "Fetch latency <small>including long polling</small>", format: latency, series: percentiles("fetch_latency") },
  lag: { title: "Lag", format: count, series: { Records: gauge("lag") } },
  age: { title: "Oldest unread record", format: age, series: { Age: gauge("age") } },
};

const figures = [...document.querySelectorAll("figure")];
const pauseButton = document.getElementById("pause");
const staleBanner = document.getElementById("stale");
let points = loadPoints();
let previous = { time: 0, brokers: {} };
let isPaused = false;

// The charts survive navigation within a tab. Storage may be disabled or full, which only loses that history.
function loadPoints() {
  try {
    return JSON.parse(sessionStorage.getItem(document.title)) ?? [];
  } catch {
    return [];
  }
}

addEventListener("pagehide", () => sessionStorage.setItem(document.title, JSON.stringify(points)));

function addSample(page) {
  const { brokers, gauges } = JSON.parse(page.getElementById("summary").dataset.sample);
  const time = Date.now();
  // The clock of a restarted broker begins again at zero, like its counters.
  const pairs = Object.entries(brokers)
    .map(([id, now]) => [previous.brokers[id], now])
    .filter(([before, now]) => before && now.at_ms > before.at_ms && time - previous.time < GAP_MS);
  const point = { time };
  for (const { dataset: { chart } } of figures) {
    point[chart] = Object.values(CHARTS[chart].series).map(series => series(pairs, gauges));
  }
  points = [...points.filter(old => time - old.time < HISTORY_MS), point];
  previous = { time, brokers };
  figures.forEach(draw);
}

function axisTop(max) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(max, 1)));
  return unit * [2, 3, 4, 6, 8, 10].find(step => step * unit >= max);
}

function linePath(valueAt, x, y) {
  const areJoined = (a, b) => a && b && valueAt(a) !== null && valueAt(b) !== null && b.time - a.time < GAP_MS;
  return points.map((point, i) => {
    if (valueAt(point) === null) return "";
    const at = `${x(point.time).toFixed(1)} ${y(valueAt(point)).toFixed(1)}`;
    if (areJoined(points[i - 1], point)) return `L${at}`;
    // A sample without neighbors is drawn as a dot.
    return areJoined(point, points[i + 1]) ? `M${at}` : `M${at}m-1 -1h2v2h-2z`;
  }).join("");
}

function draw(figure) {
  const { chart } = figure.dataset, { title, format, series } = CHARTS[chart];
  const svg = figure.querySelector("svg"), box = svg.getBoundingClientRect();
  const [left, right, top, bottom] = [58, box.width - 2, 8, box.height - 20];
  const end = points.at(-1).time, span = Math.max(60000, end - points[0].time);
  const max = axisTop(Math.max(...points.flatMap(point => point[chart] ?? [])));
  const x = time => right - (end - time) / span * (right - left);
  const y = value => bottom - value / max * (bottom - top);
  const clock = time => new Date(time).toLocaleTimeString();
  const hovered = figure.pointerX && points.find(point => box.left + x(point.time) >= figure.pointerX);
  const lines = Object.keys(series).map((name, i) => ({ name, color: `--series:var(--s${i})`, valueAt: point => point[chart]?.[i] ?? null }));

  const legend = lines.map(({ name, color, valueAt }) => {
    const value = valueAt(hovered || points.at(-1));
    return `<span style="${color}">${name} <b>${value === null ? "–" : format(value)}</b></span>`;
  });
  figure.firstChild.innerHTML = `<h2>${title}</h2><div class="legend">${legend.join("")}</div>`;
  svg.innerHTML = [
    ...[0, max / 2, max].map(value =>
      `<path d="M${left} ${y(value)}H${right}"/><text x="${left - 6}" y="${y(value) + 4}" text-anchor="end">${value && format(value)}</text>`),
    `<text x="${left}" y="${bottom + 16}">${clock(end - span)}</text>`,
    `<text x="${right}" y="${bottom + 16}" text-anchor="end">${clock(end)}</text>`,
    ...lines.map(({ color, valueAt }) => `<path class="line" style="${color}" d="${linePath(valueAt, x, y)}"/>`).reverse(),
    hovered ? `<path class="cursor" d="M${x(hovered.time)} ${top}V${bottom}"/>
      <text x="${(left + right) / 2}" y="${bottom + 16}" text-anchor="middle">${clock(hovered.time)}</text>` : "",
  ].join("");
}

// Replaces only what changed, so that a refresh keeps the focus, the selection and a click in progress.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const children = [...fresh.childNodes];
  if (old.cloneNode().isEqualNode(fresh.cloneNode()) && old.childNodes.length === children.length) {
    children.forEach((child, i) => patch(old.childNodes[i], child));
  } else {
    old.replaceWith(fresh);
  }
}

async function refresh() {
  const response = await fetch(location.href, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const { sample } = page.getElementById("summary").dataset;
  // The broker has started or stopped, or the topic or group has appeared or disappeared.
  if (page.title !== document.title) return location.reload();
  addSample(page);
  document.getElementById("summary").dataset.sample = sample;
  for (const fresh of page.querySelectorAll("[data-live]")) patch(document.getElementById(fresh.id), fresh);
}

async function poll() {
  const began = performance.now();
  if (!isPaused && !document.hidden) {
    staleBanner.hidden = await refresh().then(() => true, () => false);
    staleBanner.textContent = `This broker is unreachable. The page shows the state at ${new Date(previous.time).toLocaleTimeString()}.`;
  }
  // A cluster that is slow to report is asked less often.
  setTimeout(poll, Math.max(REFRESH_MS, 3 * (performance.now() - began)));
}

for (const figure of figures) {
  figure.innerHTML = '<figcaption></figcaption><svg aria-hidden="true"></svg>';
  figure.onpointermove = figure.onpointerleave = event => {
    figure.pointerX = event.type === "pointermove" ? event.clientX : null;
    draw(figure);
  };
}
addEventListener("resize", () => figures.forEach(draw));
pauseButton.hidden = false;
pauseButton.onclick = () => {
  isPaused = !isPaused;
  pauseButton.textContent = isPaused ? "Resume" : "Pause";
};
addSample(document);
setTimeout(poll, REFRESH_MS / 2);
