// The screen of a past range: totals, problems, events and top lists.
import { api } from "./api.js";
import { link, make, onPhone, query, quiet, section, show, titled, warning } from "./dom.js";
import {
  absenceText, bytes, capital, clock, count, date, minute, percent, period, seconds, some, whole,
} from "./format.js";
import { drawPastPlots, past } from "./history-plots.js";
import { plainDetail } from "./problems.js";
import { age, may, session, whyMissing } from "./session.js";
import { actionColumn, blockAction, keyColumn, pathLink, sampleNote } from "./top.js";

const ranges = { "3h": "3 hours", "24h": "24 hours", "7d": "7 days", month: "This month" };
const rowsMax = 20;
const hostsMax = 50;

// Each list is its name, title, column and width.
const lists = [
  ["requests", "Most requested", "URL", "w7"], ["clients", "Clients", "Address", "w5"],
  ["bytes", "Most bytes", "URL", "w7"], ["client-bytes", "Clients by bytes", "Address", "w5"],
  ["errors", "Most errors", "URL", "w7"], ["agents", "User agents", "User agent", "w5"],
  ["fetches", "Most fetched from origins", "URL", "w7"], ["referrers", "Referrers", "Referrer", "w5"],
];
const maySeeLists = () => may("requests") || may("history");

/** @param {Record<string, string>} params */
export function drawRanges({ range = "24h", host }) {
  const { screen } = session;
  /** @type {(href: string, text: string, isChosen: boolean) => Element} */
  const choice = (href, text, isChosen) => make("a", { href, "aria-current": isChosen ? "true" : undefined }, text);
  show("ranges", ["now", "history"].includes(screen) && [
    may("read") && choice("#now", "5 minutes", screen === "now"),
    Object.entries(ranges).map(([name, text]) =>
      choice("#history?" + query({ range: name, host }), text, screen === "history" && name === range)),
  ]);
}

/**
 * enter plots the range, and lists the selected part of it, or else all of it.
 * @param {Record<string, string>} params
 */
async function enter({ range = "24h", host, since, until }) {
  const { signal } = session.visit;
  const names = maySeeLists() && lists.map(([name]) => name).join();
  /** @type {(params: import("./dom.js").Params) => Promise<API.History>} */
  const get = (params) => api("history?" + query({ host, ...params }), undefined, signal);
  const keepsSeries = since && past.params.range === range && past.params.host === host;
  if (!keepsSeries) Object.assign(past, { series: undefined, cursor: -1 });
  Object.assign(past, { params: { range, host, since, until }, anchor: -1 });
  drawPastPlots();
  show("past", quiet("Asking all nodes…"));
  try {
    const [entire, part] = await Promise.all([
      past.series ? undefined : get({ since: range !== "month" && range, lists: !since && names }),
      since ? get({ since, until, lists: names }) : undefined,
    ]);
    past.series ??= entire?.series;
    drawReport(/** @type {API.History} */ (part ?? entire));
    drawPastPlots();
  } catch (error) {
    if (!signal.aborted) show("past");
    throw error;
  }
}

/** @type {(total: number, shown: number, command: string) => string | false} */
const cutNote = (total, shown, command) => total > shown && `${shown} of ${whole(total)}; ${command} lists all`;

/** @param {{requests: number, hits: number}} counts */
const hitRatio = ({ requests, hits }) => requests ? percent(hits / requests) : "–";

/** @param {API.History} report */
function summary(report) {
  const { params } = past;
  /** @type {(name: string, value: string) => Element} */
  const figure = (name, value) => make("div", {}, make("dt", {}, name), make("dd", {}, value));
  const hint = params.since
    ? link("history", { range: params.range, host: params.host }, "Clear the selection")
    : "Click a spike, or drag across a chart, to see what caused it.";
  const gaps = report.nodes.map(({ name, missing, unreadable_records: unreadable }) => missing
    ? warning(`Node ${name} is not included: ${absenceText(missing)}.`)
    : !!unreadable && warning(`Node ${name} is incomplete: ${count(unreadable, "unreadable record")}.`));
  return section(undefined,
    make("h2", {}, some(", ", params.host, period(report.since, report.until)),
      make("small", {}, "as of " + clock(Date.now())), make("small", {}, hint),
      params.host && make("small", {}, link("history", { ...params, host: "" }, "All hosts"))),
    make("dl", { class: "figures" },
      figure("Requests", whole(report.requests)), figure("Hit ratio", hitRatio(report)),
      figure("Client errors", whole(report.status_4xx)), figure("Server errors", whole(report.status_5xx)),
      figure("Sent", bytes(report.bytes)), report.peer_bytes > 0 && figure("Sent to peers", bytes(report.peer_bytes))),
    !report.requests && session.me?.hosts &&
      quiet("A site's traffic counts under its first name. If this token lacks that name, it sees none."),
    gaps);
}

/** @param {API.History} report */
function hostTable({ hosts }) {
  const rows = hosts.slice(0, hostsMax).map((host) => [
    host.name ? link("history", { ...past.params, host: host.name }, host.name) : "(unknown hosts)",
    whole(host.requests), hitRatio(host), whole(host.status_4xx), whole(host.status_5xx), bytes(host.bytes),
  ]);
  const columns = ["Host|url", "Requests", "Hit ratio|wide", "4xx|wide", "5xx|wide", "Sent"];
  return section("w7", titled("Hosts", cutNote(hosts.length, hostsMax, "edge usage"), columns, rows, "None."));
}

/** @param {API.History} report */
function nodeTable({ nodes }) {
  const rows = nodes.map((node) => node.missing ? [node.name] :
    [node.name, whole(node.requests), bytes(node.bytes), node.peer_bytes ? bytes(node.peer_bytes) : undefined]);
  return section(undefined, titled("Nodes", "", ["Node|url", "Requests", "Sent", "To peers"], rows));
}

/**
 * originTable shows what was asked of each origin. The API omits that for one host, and for a token limited to hosts.
 * @param {API.History} report
 */
function originTable({ origins, origin_gaps: gaps = [] }) {
  if (!origins) return undefined;
  const rows = origins.slice(0, rowsMax).map((origin) =>
    [make("span", { title: origin.name }, origin.name), whole(origin.requests), bytes(origin.bytes)]);
  const note = cutNote(origins.length, rowsMax, "edge usage");
  return make("section", { id: "past-origins" },
    titled("Origins", note, ["Origin|url", "Requests", "Received"], rows, "None."),
    gaps.map(({ node, since, until }) =>
      warning(`Incomplete: figures of node ${node} are missing from ${period(since, until)}.`)));
}

/** @param {{detail?: string, nodes: string[]}} item */
const about = (item) =>
  make("span", { class: "quiet", title: item.detail }, some(" ", plainDetail(item), `(on ${item.nodes.join(", ")})`));

/** @param {NonNullable<API.History["problems"]>[number]} problem */
function problemRow(problem) {
  const { level, since, until } = problem;
  const title = make(level === "critical" ? "b" : "span", { class: level === "warning" ? "warn" : "bad" },
    capital(problem.what));
  const lasted = problem.ongoing ? "ongoing" : seconds(Math.max(10, age(since) - age(until)));
  const when = period(since, until);
  return [[title, " ", about(problem), onPhone(level + ", " + when)], level, when, lasted];
}

/** @param {API.History} report */
function problemsAndEvents({ problems, events = [] }) {
  if (!problems) return undefined;
  /** @type {(title: string, columns: string[], rows: import("./dom.js").Row[]) => Element} */
  const leading = (title, columns, rows) => section("w6", titled(title,
    cutNote(rows.length, rowsMax, "edge status --since"), columns, rows.slice(0, rowsMax), "None in this period."));
  const worstFirst = problems.toReversed().sort((a, b) => a.level.localeCompare(b.level)); // names sort by severity
  const eventRows = events.toReversed().map((event) =>
    [[capital(event.what), " ", about(event)], `${date(event.time)} ${minute(event.time)}`]);
  return make("div", { class: "grid" },
    leading("Problems", ["Problem|wrap grow", "Level|wide l", "When|wide l", "Lasted"], worstFirst.map(problemRow)),
    leading("Events", ["Event|wrap grow", "When"], eventRows));
}

/** @param {API.History} report */
function topLists({ top, since }) {
  if (!maySeeLists()) return quiet(`No top lists, because ${whyMissing("requests")}.`);
  const sections = lists.map(([name, title, column, width]) => {
    const format = name.includes("bytes") ? bytes : whole;
    const last = ["errors", "fetches"].includes(name) ? ["Why|wide l why"] : actionColumn(column);
    const rows = top[name].slice(0, 10).map((row) => [
      row.scheme ? pathLink(row) : make("span", { title: row.key }, row.key),
      format(row.count), row.why ?? blockAction(column, row.key),
    ]);
    return section(width, titled(title, "estimates", [keyColumn(column), "Total", ...last], rows, "None."));
  });
  const isOld = age(since) > 7.1 * 86400;
  const reach = isOld && "They cover only the last seven to eight days. Earlier days have one total each.";
  return [quiet(some(" ", sampleNote, reach)), make("div", { class: "grid" }, sections)];
}

/** @param {API.History} report */
function drawReport(report) {
  const traffic = make("div", { class: "grid" },
    hostTable(report), make("div", { class: "w5 stack" }, nodeTable(report), originTable(report)));
  show("past", summary(report), traffic, problemsAndEvents(report), topLists(report));
}

/** @type {import("./session.js").Screen} */
export const history = {
  scopes: ["read", "history"],
  enter,
  snapshot: true,
  resize: drawPastPlots,
  forget: () => Object.assign(past, { params: {}, series: undefined }),
};
