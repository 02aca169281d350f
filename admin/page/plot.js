// The parts that all plots share, and the small ones that fit into a table.
import { make, span } from "./dom.js";
import { compact, whole } from "./format.js";

export const plotHeight = 190;
export const plotLeft = 34;
export const plotBottom = 170;

/** @type {Record<string, number | undefined>} How far each key moves a cursor. */
export const cursorSteps = { ArrowLeft: -1, ArrowRight: 1, PageUp: -30, PageDown: 30 };

/** @type {(kind: string | undefined, ...text: import("./dom.js").Content[]) => Element} */
export const key = (kind, ...text) => span("key", make("i", { class: kind }), text);

/** @type {(x: number, y: number, anchor: string, text: string, className?: string) => Element} */
export const label = (x, y, anchor, text, className) =>
  make("text", { x, y, "text-anchor": anchor, class: className }, text);

/** @type {(className: string, x: number, top?: number) => Element} */
export const upright = (className, x, top = 14) =>
  make("line", { class: className, x1: x, x2: x, y1: top, y2: plotBottom });

/**
 * band returns the area between two lines, each a list of "x y".
 * @type {(className: string, upper: string[], lower: string[]) => Element}
 */
export const band = (className, upper, lower) =>
  make("path", { class: className, d: `M${upper.join("L")}L${lower.toReversed().join("L")}Z` });

/**
 * frame returns a plot with round marks from 0 to at least most, and its scale.
 * @type {(width: number, most: number, unit?: string) => {chart: Element, y: (value: number) => number}}
 */
export function frame(width, most, unit = "") {
  const power = 10 ** Math.floor(Math.log10(most / 4));
  const step = power * ([1, 2, 2.5, 5].find((factor) => factor * power >= most / 4) ?? 10);
  const steps = Math.ceil(most / step);
  const y = (/** @type {number} */ value) => +(plotBottom - (value / (steps * step)) * (plotBottom - 14)).toFixed(1);
  const chart = make("svg", { height: plotHeight, "aria-hidden": "true" });
  for (let i = 0; i <= steps; i++) {
    const value = i * step;
    chart.append(make("line", { class: "rule", x1: plotLeft, x2: width, y1: y(value), y2: y(value) }));
    chart.append(label(plotLeft - 6, y(value) + 4, "end", compact(value) + unit));
  }
  return { chart, y };
}

/**
 * pointUnder returns which of a figure's points is at a position in the window. It may be out of range.
 * @type {(figure: Element, clientX: number, points: number) => number}
 */
export const pointUnder = (figure, clientX, points) =>
  Math.floor((clientX - figure.getBoundingClientRect().x - plotLeft) / (figure.clientWidth - plotLeft) * points);

/** @param {number[]} series */
export function spark(series) {
  const most = Math.max(...series, 1);
  const points = series.map((value, i) => `${i * 1.5} ${(17 - (value / most) * 15).toFixed(1)}`);
  return make("svg", { class: "spark", "aria-hidden": "true" }, make("path", { d: "M" + points.join("L") }));
}

/** @param {API.TierUsage} tier */
export function gauge(tier) {
  if (!tier.bytes_max) return undefined;
  const part = Math.min(tier.bytes / tier.bytes_max, 1);
  const room = make("rect", { class: "room", width: 40, height: 6 });
  const used = make("rect", { class: "used", width: Math.round(part * 40), height: 6 });
  return [make("svg", { class: "fill", "aria-hidden": "true" }, room, used), span("num", whole(part * 100) + " %")];
}
