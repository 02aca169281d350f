// The plots of a past range, in which a part can be selected.
import { at, make, show, span } from "./dom.js";
import { bytes, date, minute, period, rate, some, sum, whole } from "./format.js";
import {
  band, cursorSteps, frame, key, label, plotBottom, plotHeight, plotLeft, pointUnder, upright,
} from "./plot.js";
import { go } from "./session.js";

/** @typedef {API.History["series"]} Series */
/** @typedef {Series["points"][number]} Point */
/**
 * A layer of the kind "line" is drawn over the stack of the others.
 * @typedef {{kind: string, name: string, value: (point: Point) => number}} Layer
 */
/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {number} unit what 1 stands for on the axis
 * @property {(n: number) => string} formatTotal
 * @property {(n: number) => string} formatRate
 * @property {Layer[]} layers
 */

/** @type {Record<string, "requests" | "bytes">} What each figure shows, by id. */
const quantities = { "past-requests": "requests", "past-bytes": "bytes" };

export const past = {
  /** @type {Record<string, string>} The screen's parameters. */
  params: {},
  /** @type {Series | undefined} The series of the whole range. */
  series: undefined,
  /** The point at the cursor, or -1. */
  cursor: -1,
  /** The point at which a selection began, or -1. */
  anchor: -1,
};

/** @type {(series: Series, index: number) => number} */
const timeOf = (series, index) => Date.parse(series.start) + index * series.step_seconds * 1000;

/** @type {(series: Series, time: number) => number} */
const indexOf = (series, time) =>
  Math.max(0, Math.min((time - timeOf(series, 0)) / series.step_seconds / 1000, series.points.length));

export function drawPastPlots() {
  const { series } = past;
  if (!series) return Object.keys(quantities).forEach((id) => show(id));
  const errors = (/** @type {Point} */ p) => Math.min(p.status_5xx, p.requests - p.hits);
  drawPlot("past-requests", series, {
    title: "Requests per second", unit: 1, formatTotal: whole, formatRate: rate,
    layers: [
      { kind: "hit", name: "from cache", value: (p) => p.hits },
      { kind: "fetched", name: "other", value: (p) => p.requests - p.hits - errors(p) },
      { kind: "failed", name: "errors", value: errors },
      { kind: "line", name: "4xx", value: (p) => p.status_4xx }, // not stacked, because a 404 can also be a hit
    ],
  });
  const isLarge = series.points.some((p) => p.bytes / series.step_seconds >= 2 ** 20);
  drawPlot("past-bytes", series, {
    title: `${isLarge ? "MiB" : "KiB"} per second`, unit: isLarge ? 2 ** 20 : 1024,
    formatTotal: bytes, formatRate: bytes, layers: [{ kind: "hit", name: "sent", value: (p) => p.bytes }],
  });
}

/** @param {Series} series */
function selection(series) {
  const { anchor, cursor, params } = past;
  if (anchor >= 0) return [Math.min(anchor, cursor), Math.max(anchor, cursor) + 1];
  return [params.since, params.until].map((time) => indexOf(series, Date.parse(time)));
}

/** @type {(id: string, series: Series, plot: Plot) => void} */
function drawPlot(id, series, plot) {
  const { points } = series;
  const n = points.length;
  const width = at(id).clientWidth;
  const divisor = series.step_seconds * plot.unit;
  const { chart, y } = frame(width, Math.max(.04, ...points.map((p) => p[quantities[id]] / divisor)));
  const x = (/** @type {number} */ i) => +(plotLeft + (i / n) * (width - plotLeft)).toFixed(1);
  const outline = (/** @type {number[]} */ list) => list.flatMap((v, i) => [`${x(i)} ${y(v)}`, `${x(i + 1)} ${y(v)}`]);
  const [from, to] = selection(series);
  if (to > from) {
    const box = { x: x(from) - 2, width: x(to) - x(from) + 4, y: 8, height: plotBottom - 8 };
    chart.append(make("rect", { class: "selection", ...box }));
  }
  let below = Array(n).fill(0);
  for (const { kind, value } of plot.layers) {
    const rates = points.map((p) => value(p) / divisor);
    if (kind === "line") {
      if (sum(rates)) chart.append(make("path", { class: kind, d: "M" + outline(rates).join("L") }));
      continue;
    }
    const above = below.map((v, i) => v + rates[i]);
    chart.append(band(kind, outline(above), outline(below)));
    below = above;
  }
  chart.append(upright("mark", x(n - 1)), label(x(n - 1) - 4, 6, "end", "last bar unfinished")); // every range ends now
  chart.append(...timeLabels(series, x, width));
  if (past.cursor >= 0) chart.append(upright("cursor", x(past.cursor + .5)));
  show(id, legend(series, plot), chart);
}

/** @type {(series: Series, x: (index: number) => number, width: number) => Element[]} */
function timeLabels(series, x, width) {
  const hours = [1, 3, 6, 12, 24, 48, 96, 168].find((h) => x(h * 3600 / series.step_seconds) - plotLeft >= 56) ?? 1680;
  const [start, end] = [timeOf(series, 0), timeOf(series, series.points.length)];
  const labels = [];
  const tick = new Date(start);
  for (tick.setHours(0, 0, 0); +tick < end; tick.setHours(tick.getHours() + hours)) {
    const left = x(indexOf(series, +tick));
    const text = tick.getHours() ? minute(tick) : date(tick);
    if (+tick >= start && left < width - 20) labels.push(label(left, plotHeight - 4, "middle", text));
  }
  return labels;
}

/**
 * legend has the totals of the layers, or their rates at the cursor.
 * @type {(series: Series, plot: Plot) => Element}
 */
function legend(series, { title, layers, formatTotal, formatRate }) {
  const { cursor } = past;
  const { points, step_seconds: step } = series;
  const keys = layers.map(({ kind, name, value }) => {
    const figure = cursor < 0 ? formatTotal(sum(points.map(value))) : formatRate(value(points[cursor]) / step);
    return key(kind, name + " ", make("b", {}, figure));
  });
  const atCursor = period(timeOf(series, cursor), timeOf(series, cursor + 1));
  const note = cursor < 0 ? "totals of the range" : some(", ", atCursor, cursor === points.length - 1 && "unfinished");
  return make("figcaption", { "aria-live": cursor < 0 ? undefined : "polite" },
    title, make("small", {}, note), span("keys", keys));
}

/** @type {(series: Series, a: number, b: number) => void} */
function select(series, a, b) {
  const [since, until] = [Math.min(a, b), Math.max(a, b) + 1].map((i) => new Date(timeOf(series, i)).toISOString());
  go("history", { ...past.params, since, until });
}

/** @type {(series: Series, index: number) => number} */
const within = (series, index) => Math.max(0, Math.min(index, series.points.length - 1));

function removeCursor() {
  past.anchor = -1;
  past.cursor = -1;
}

/** @type {(event: KeyboardEvent, series: Series) => void} */
function moveByKey(event, series) {
  const start = past.anchor < 0 ? past.cursor : past.anchor;
  if (event.key === "Enter" && past.cursor >= 0) select(series, start, past.cursor);
  if (event.key === "Escape" || event.key === "Tab") removeCursor();
  const step = cursorSteps[event.key];
  if (!step) return;
  event.preventDefault();
  past.anchor = event.shiftKey ? start : -1;
  if (past.cursor >= 0) past.cursor = within(series, past.cursor + step);
  else past.cursor = step < 0 ? series.points.length - 1 : 0;
}

for (const [id, quantity] of Object.entries(quantities)) {
  const figure = at(id);
  /**
   * @template {keyof HTMLElementEventMap} T
   * @param {T} type
   * @param {(event: HTMLElementEventMap[T], series: Series) => void} handle
   */
  const on = (type, handle) => figure.addEventListener(type, (event) => {
    if (!past.series) return;
    handle(event, past.series);
    drawPastPlots();
  });
  /** @type {(series: Series, clientX: number) => number} */
  const pointAt = (series, clientX) => within(series, pointUnder(figure, clientX, series.points.length));
  on("pointerdown", (event, series) => {
    if (event.button) return;
    figure.setPointerCapture(event.pointerId);
    past.cursor = pointAt(series, event.clientX);
    past.anchor = past.cursor;
  });
  on("pointermove", (event, series) => { past.cursor = pointAt(series, event.clientX); });
  on("pointerup", (event, series) => {
    const { anchor } = past;
    if (anchor < 0) return;
    past.anchor = -1;
    // A spike may be one pixel wide, so a click selects the highest point within reach.
    const reach = event.pointerType === "touch" ? 12 : 4;
    const [first, last] = [pointAt(series, event.clientX - reach), pointAt(series, event.clientX + reach)];
    if (anchor < first || anchor > last) return select(series, anchor, past.cursor);
    for (let i = first; i <= last; i++) {
      if (series.points[i][quantity] > series.points[past.cursor][quantity]) past.cursor = i;
    }
    select(series, past.cursor, past.cursor);
  });
  on("pointerleave", removeCursor);
  on("keydown", moveByKey);
}
