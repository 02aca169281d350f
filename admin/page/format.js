// Turns numbers and times into text.

/** @typedef {string | number | Date} Time */

export const sum = (/** @type {number[]} */ list) => list.reduce((a, b) => a + b, 0);
export const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format;
export const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;

/** @param {number} n */
export const short = (n) => n >= 99.95 || n === 0 ? whole(n) : n.toFixed(n >= 9.995 ? 1 : 2);

/**
 * rate is short without the zeros at the end, which align nothing outside columns.
 * @param {number} n
 */
export const rate = (n) => n >= 99.95 ? whole(n) : String(Number(short(n)));

/** @type {(n: number, noun: string) => string} */
export const count = (n, noun) => `${whole(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {number} part */
export const percent = (part) => (part > .9995 || part === 0 ? Math.round(part * 100) : (part * 100).toFixed(1)) + " %";

/** @param {number | undefined} ms */
export function millis(ms) {
  if (!ms) return "–";
  if (ms < 1) return whole(ms * 1000) + " µs";
  return ms < 1000 ? short(ms) + " ms" : short(ms / 1000) + " s";
}

/** @param {number} s */
export function seconds(s) {
  if (s < 120) return whole(Math.max(s, 0)) + " s";
  if (s < 7200) return whole(s / 60) + " min";
  return s < 172800 ? whole(s / 3600) + " h" : whole(s / 86400) + " days";
}

/** @param {number} n */
export function bytes(n) {
  let unit = 0;
  for (; n >= 999.5 && unit < 4; unit++) n /= 1024;
  return unit ? `${short(n)} ${" KMGT"[unit]}iB` : whole(n) + " B";
}

export const clock = (/** @type {Time} */ t) => new Date(t).toTimeString().slice(0, 8);
export const minute = (/** @type {Time} */ t) => clock(t).slice(0, 5);
export const date = (/** @type {Time} */ t) => new Date(t).toLocaleDateString("en", { month: "short", day: "numeric" });

/** @type {(from: Time, to: Time) => string} */
export const period = (from, to) =>
  `${date(from)} ${minute(from)} to ${some(" ", date(to) !== date(from) && date(to), minute(to))}`;

/**
 * some joins the parts that are not empty.
 * @type {(separator: string, ...parts: unknown[]) => string}
 */
export const some = (separator, ...parts) => parts.filter(Boolean).join(separator);

export const capital = (/** @type {string} */ text) => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (/** @type {string} */ text) => capital(text) + ".";
export const lines = (/** @type {string} */ text) => text.split("\n").map((line) => line.trim()).filter(Boolean);

/**
 * clipped keeps the beginning and the end of a long text, because URLs often differ only at their end.
 * @type {(text: string, length?: number) => string}
 */
export const clipped = (text, length = 160) =>
  text.length <= length ? text : text.slice(0, length * 3 / 4) + "…" + text.slice(-length / 4);

/**
 * fromCache returns the share of requests that caused no fetch of their own.
 * @param {{hit_ratio: number, shared_ratio?: number}} traffic
 */
export const fromCache = (traffic) => traffic.hit_ratio + (traffic.shared_ratio ?? 0);

/**
 * absenceText words the reason why a node is missing. The API calls a stopped node "left".
 * @param {string | undefined} why
 */
export const absenceText = (why) => why === "left" ? "stopped" : why;
