// The map of the world. It runs from 170° W to 190° E and from 78° N to 56° S.
import { make } from "./dom.js";
import { label } from "./plot.js";

let land = ""; // the outline, in half degrees
fetch("page/land.txt").then(async (response) => { land = await response.text(); });

/**
 * @param {number} width
 * @param {string} description
 */
export function worldMap(width, description) {
  const scale = width / 720;
  const chart = make("svg", { height: Math.round(268 * scale), role: "img", "aria-label": description },
    make("path", { class: "land", d: land, transform: `scale(${scale}) translate(340 156)` }));
  /** @type {number[][]} */
  const labelled = [];

  /** @type {(lat: number, lon: number) => {x: number, y: number}} */
  const project = (lat, lon) => ({ x: ((lon * 2 + 1060) % 720) * scale, y: (156 - lat * 2) * scale });

  /**
   * annotate labels a mark, unless another label is in the way.
   * @type {(x: number, y: number, radius: number, name: string, note?: string) => void}
   */
  function annotate(x, y, radius, name, note) {
    const [across, down] = note ? [50, 24] : [32, 12];
    if (labelled.some(([otherX, otherY]) => Math.abs(otherX - x) < across && Math.abs(otherY - y) < down)) return;
    labelled.push([x, y]);
    const anchor = x < width - 70 ? "start" : "end";
    const from = anchor === "start" ? x + radius + 4 : x - radius - 4;
    if (note) chart.append(label(from, y, anchor, name), label(from, y + 12, anchor, note, "sub"));
    else chart.append(label(from, y + 4, anchor, name));
  }
  return { chart, project, annotate };
}
