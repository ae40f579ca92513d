// Zooms the horizontal axis of a chart. Coordinates are those of the chart as it was rendered.
const DRAG_MIN = 8;
const ZOOM_MAX = 100;

class ChartZoom {
  // Returns null for a chart without a value axis, such as a list of ratios.
  static of(chart) {
    const axis = chart.querySelector("[data-plot]");
    return axis && new ChartZoom(chart, axis.dataset.plot.split(" ").map(Number));
  }

  constructor(chart, [left, right, top, bottom]) {
    Object.assign(this, { chart, left, right, top, bottom, from: left, to: right });
    this.seconds = Number(chart.querySelector("[data-seconds]")?.dataset.seconds ?? 0);
    this.ticks = [...chart.querySelectorAll(".tick.mid")].map(tick => Number(tick.getAttribute("x")));
  }

  // Converts a rendered coordinate to a zoomed one.
  project(x) {
    return this.left + (x - this.from) / (this.to - this.from) * (this.right - this.left);
  }

  // Only a time axis gets new labels. Other ranges extend to the nearest labels, so that the axis stays readable.
  range(...ends) {
    const width = this.right - this.left;
    const [from, to] = ends.map(x => this.from + (x - this.left) / width * (this.to - this.from)).sort((a, b) => a - b);
    if (!this.seconds) {
      return [Math.max(this.left, ...this.ticks.filter(x => x <= from)), Math.min(this.right, ...this.ticks.filter(x => x >= to))];
    }
    const end = Math.min(this.right, Math.max(to, from + width / ZOOM_MAX));
    return [Math.min(from, end - width / ZOOM_MAX), end];
  }

  // Calls `selected` with the range after each drag across the chart.
  onDrag(selected) {
    const { chart } = this, box = svgElement(chart, "rect", { class: "selection", y: this.top, height: this.bottom - this.top });
    const position = event => {
      const { x } = new DOMPoint(event.clientX, event.clientY).matrixTransform(chart.getScreenCTM().inverse());
      return Math.min(this.right, Math.max(this.left, x));
    };
    chart.classList.add("zoomable");
    chart.addEventListener("dragstart", event => event.preventDefault());
    chart.addEventListener("pointerdown", down => {
      if (down.button) return;
      const start = position(down), drag = new AbortController(), options = { signal: drag.signal };
      const range = event => Math.abs(position(event) - start) >= DRAG_MIN && this.range(start, position(event));
      const finish = () => { drag.abort(); box.remove(); };
      addEventListener("pointermove", event => {
        if (!range(event)) return box.remove();
        const [from, to] = range(event).map(x => this.project(x));
        box.setAttribute("x", from);
        box.setAttribute("width", to - from);
        chart.append(box);
      }, options);
      addEventListener("pointercancel", finish, options);
      addEventListener("pointerup", event => {
        finish();
        if (range(event)) selected(...range(event));
      }, options);
    });
  }

  show(from = this.left, to = this.right) {
    const { chart, left, right } = this, { height } = chart.viewBox.baseVal;
    this.original ??= chart.cloneNode(true);
    Object.assign(this, { from, to });
    chart.replaceChildren(...this.original.cloneNode(true).childNodes);
    if (!chart.classList.toggle("zoomed", from > left || to < right)) return;
    chart.querySelectorAll(".leader").forEach(leader => leader.remove());
    // Measure all shapes before changing any, to avoid one layout per shape.
    const shapes = [...chart.querySelectorAll("path, rect, line, circle, text, [transform]")]
      .filter(shape => !shape.matches(".axis, .legend, .limit-label, [transform] *, [data-seconds] *"))
      .map(shape => [shape, ChartZoom.anchor(shape), shape.getBBox().x]);
    for (const [shape, anchor, start] of shapes) {
      if (anchor === null ? start > right : anchor < left || anchor > right) continue;
      if (anchor !== null && (anchor < from - 0.1 || anchor > to + 0.1)) {
        shape.remove();
        continue;
      }
      // A nested viewport stretches and clips lines and areas. Text and markers only move.
      const viewport = { x: left, width: right - left, height, viewBox: `${from} 0 ${to - from} ${height}`, preserveAspectRatio: "none" };
      const wrapper = anchor === null
        ? svgElement(chart, "svg", viewport)
        : svgElement(chart, "g", { transform: `translate(${this.project(anchor) - anchor})` });
      shape.replaceWith(wrapper);
      wrapper.append(shape);
    }
    if (this.seconds) this.drawTimeAxis();
  }

  // The position of a text or marker, or null for a shape that stretches.
  static anchor(shape) {
    if (shape.matches("[transform]")) return shape.transform.baseVal[0].matrix.e;
    if (shape.matches("text, circle")) return Number(shape.getAttribute("x") ?? shape.getAttribute("cx"));
    return shape.matches(".late") ? shape.getPointAtLength(0).x : null;
  }

  drawTimeAxis() {
    const { chart, left, seconds } = this, perSecond = (this.right - left) / seconds;
    const [first, last] = [this.from, this.to].map(x => (x - left) / perSecond);
    const steps = [...(seconds < 120 ? [0.01, 0.05, 0.1, 0.2, 0.5] : []), 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800];
    const step = steps.find(step => (last - first) / step <= 8) ?? Math.ceil((last - first) / 8 / 3600) * 3600;
    const axis = chart.querySelector("[data-seconds]");
    axis.replaceChildren();
    for (let index = Math.ceil(first / step); index * step <= last; index++) {
      const time = index * step, x = this.project(left + time * perSecond);
      const label = svgElement(chart, "text", { class: "tick mid", x, y: this.bottom + 19 });
      const clock = seconds < 3600 ? [time / 60, time % 60] : [time / 3600, time / 60 % 60, time % 60];
      label.textContent = seconds < 120
        ? `${Number(time.toFixed(2))} s`
        : clock.map((part, at) => String(Math.floor(part)).padStart(at ? 2 : 1, "0")).join(":");
      axis.append(svgElement(chart, "path", { class: "grid", d: `M${x} ${this.top}V${this.bottom}` }), label);
    }
  }
}
