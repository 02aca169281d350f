// What stands above every screen: problems, stopped nodes, and warnings about the configuration.
import { link, make, quiet, show, span } from "./dom.js";
import { absenceText, capital, count, date, minute, seconds, some } from "./format.js";
import { age, ago, may, session } from "./session.js";

const terminalAdvice = /; (see edge logs --status 5xx|if other nodes reach it, run edge nodes out \S+)$/;
const oldEvidenceSeconds = 10;

/** @type {Record<string, string>} */
const shapes = { critical: "M1 1H11V11H1Z", degraded: "M6 1a5 5 0 1 0 .01 0Z", warning: "M6 1 11.5 11H.5Z" };

export const plainDetail = (/** @type {{detail?: string}} */ problem) => problem.detail?.replace(terminalAdvice, "");

/**
 * sentence links to the screen that tells more. A phone shows the detail only on that screen.
 * @param {API.ClusterProblem} problem
 */
function sentence(problem) {
  const countsErrors = ["host-some-5xx", "host-most-5xx"].includes(problem.code ?? "");
  const host = may("requests") && countsErrors && problem.subjects?.[0];
  const screen = host ? "requests" : problem.area;
  const params = host ? { host, status: "5xx" } : {};
  const detail = plainDetail(problem);
  const more = screen === session.screen ? "more" : "more wide";
  const seen = problem.last_seen;
  const note = some(", ", problem.where, seen && age(seen) >= oldEvidenceSeconds && "last seen " + ago(seen));
  return make("p", {}, link(screen, params, capital(problem.what)), span(more, detail && ": " + detail),
    note && ` (${note})`, host && span(more, ". ", link(screen, params, "Show the requests")));
}

/** @param {API.ClusterProblem} problem */
function item(problem) {
  const { level, since } = problem;
  const colour = level === "warning" ? "warn" : "bad";
  const symbol = make("svg", { viewBox: "0 0 12 12", class: colour, role: "img", "aria-label": level },
    make("path", { d: shapes[level], fill: "currentColor" }));
  return make("li", { class: level }, symbol, sentence(problem), span("quiet", since && "for " + seconds(age(since))));
}

/**
 * stoppedNodes explains the nodes that have left. A planned stop is not a problem.
 * @param {API.LiveNode[]} nodes
 */
function stoppedNodes(nodes) {
  const sentences = nodes.filter((node) => node.missing === "left").map(({ name, left_at: time }) =>
    some(" ", `Node ${name} was stopped`, time && `on ${date(time)} at ${minute(time)}, ${ago(time)}`) + ".");
  return sentences.length > 0 && make("p", { class: "card warn" }, sentences.join(" "));
}

/**
 * noProblems speaks only for the nodes that have answered.
 * @param {API.LiveNode[]} nodes
 */
function noProblems(nodes) {
  const unheard = nodes.filter((node) => node.missing && node.missing !== "left").map((node) => node.name);
  const limit = unheard.length > 0 && `on the nodes that answer. Those of ${unheard.join(", ")} are not known`;
  return make("p", { class: "card quiet" }, some(" ", "No problems", limit) + ".");
}

/** @type {(overview: API.Overview, isStale: boolean) => void} */
export function drawProblems({ problems, nodes }, isStale) {
  const isNow = session.screen === "now";
  show("problems", problems.length ? make("ul", {}, problems.map(item)) : isNow && !isStale && noProblems(nodes),
    (isNow || session.screen === "dns") && stoppedNodes(nodes));
}

/**
 * drawConfigWarnings lists each warning once. Warnings are not problems, so the list is closed until it is opened.
 * @param {{name: string, missing?: string, state?: {config_warnings?: string[]}}[]} nodes
 */
export function drawConfigWarnings(nodes) {
  const found = nodes.flatMap(({ name, state }) =>
    [...new Set(state?.config_warnings)].map((text) => ({ text, name })));
  const warnings = [...Map.groupBy(found, ({ text }) => text)];
  const absent = nodes.filter((node) => !node.state?.config_warnings);
  show("warning-count", warnings.length > 0 && count(warnings.length, "warning") + " about the configuration");
  show("warning-list",
    warnings.map(([text, list]) =>
      make("p", {}, text, nodes.length > 1 && span("quiet", ` (on ${list.map(({ name }) => name).join(", ")})`))),
    absent.map((node) => quiet(`Node ${node.name} is not included: ${absenceText(node.missing)}.`)));
}
