// Top lists: the URLs, clients and user agents with the most traffic.
import { link, make, onPhone, quiet, section, showList, titled } from "./dom.js";
import { bytes, fromCache, millis, percent, short, some } from "./format.js";
import { blockLink } from "./measures.js";
import { may, mayExplain } from "./session.js";

export const sampleNote =
  "Above 64 hits or 1,024 other requests a second on a node, top lists may be estimated from a sample.";
const recent = "estimates for about the last minute";

/** @type {Record<string, string | undefined>} The field of a measure that takes a column's values. */
const blockFields = { Address: "client", "User agent": "agent" };

/**
 * keyColumn lets user agents wrap, because crawlers put their name last.
 * @param {string} column
 */
export const keyColumn = (column) => column + (column === "User agent" ? "|wrap grow" : "|url");

export const actionColumn = (/** @type {string} */ column) => blockFields[column] && may("measures") ? ["Action"] : [];

/** @type {(column: string, value: string) => import("./dom.js").Content} */
export const blockAction = (column, value) => blockFields[column] && blockLink(value, blockFields[column]);

/** @param {{key: string, scheme?: string, why?: string}} row */
export const pathLink = ({ key, scheme, why }) =>
  [mayExplain() ? link("url", { url: `${scheme}://${key}`, from: "top" }, key) : key, why && onPhone(why)];

/** @type {(overview: API.Overview, list: string, length?: number) => API.TopRow[]} */
const rowsOf = (overview, list, length = 10) => (overview.top?.[list] ?? []).slice(0, length);

/** @type {(overview: API.Overview, length?: number) => Element[]} */
export function fetchList(overview, length) {
  const columns = ["URL|url", "Per minute", "Hit ratio|wide", "Why|wide l why", "Duration|wide"];
  const rows = rowsOf(overview, "fetches", length).map((row) =>
    [pathLink(row), short(row.per_minute), percent(fromCache(row)), row.why, millis(row.fetch_ms)]);
  return titled("Most fetched from origins", "and why; " + recent, columns, rows, "No recent fetches.");
}

/** @type {(overview: API.Overview, ignoresFilters: boolean) => void} */
export function drawTop(overview, ignoresFilters) {
  /** @type {(title: string, column: string, list: string, format?: (n: number) => string) => Element[]} */
  const plain = (title, column, list, format = short) => titled(title, recent,
    [keyColumn(column), "Per minute", ...actionColumn(column)],
    rowsOf(overview, list).map(({ key, per_minute: perMinute }) =>
      [make("span", { title: key }, key), format(perMinute), blockAction(column, key)]), "None.");
  /** @type {(title: string, list: string, format: (n: number) => string) => Element[]} */
  const paths = (title, list, format) => titled(title, recent, ["URL|url", "Per minute", "Hit ratio|wide"],
    rowsOf(overview, list).map((row) => [pathLink(row), format(row.per_minute), percent(fromCache(row))]), "None.");
  const errors = titled("Most errors", recent, ["URL|url", "Per minute", "Why|wide l why"],
    rowsOf(overview, "errors").map((row) => [pathLink(row), short(row.per_minute), row.why]), "None.");
  const note = some(" ", ignoresFilters && "Of the filters, only Host applies to the lists below.", sampleNote);
  showList("top",
    section("w12", quiet(note)),
    section("w7", fetchList(overview)), section("w5", plain("Reasons for origin fetches", "Reason", "reasons")),
    section("w7", paths("Most requested", "requests", short)), section("w5", paths("Most bytes", "bytes", bytes)),
    section("w7", errors), section("w5", plain("Clients", "Address", "clients")),
    section("w7", plain("User agents", "User agent", "agents")),
    section("w5", plain("Clients by bytes", "Address", "client-bytes", bytes)),
    section("w7", plain("Referrers", "Referrer", "referrers")));
}
