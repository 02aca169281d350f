// The screen Origins: each endpoint as each node sees it, and the origins' queues.
import { make, quiet, section, show, span, titled } from "./dom.js";
import { absenceText, count, millis, percent, sum, whole } from "./format.js";

/** @type {Record<string, string>} */
const ranks = {
  ticket: "came back with a ticket",
  known: "addresses that waited recently, writes, revalidations",
  new: "new addresses without a ticket",
  heavy: "already hold two slots",
  all: "in order of arrival; with tickets: true, visitors go first",
};

/** @param {API.LiveEndpoint} endpoint */
export function endpointState({ down, nodes, requests, health }) {
  if (down) return span("bad", down < nodes ? `down on ${down} of ${nodes}` : "down");
  return !requests && health === "unprobed" ? span("quiet", "not tried") : "up";
}

/** @param {API.LiveEndpoint} endpoint */
export const endpointFigures = ({ requests, failures, down, latency_ms: latency }) =>
  [whole(requests), failures ? whole(failures) : "–", millis(down || !requests ? 0 : latency)];

/** @type {(nodes: API.LiveNode[], origin: string) => Element | false} */
function queueTable(nodes, origin) {
  const queues = nodes.flatMap((node) => node.state?.queues ?? []).filter((queue) => queue.origin === origin);
  /** @type {(list: typeof queues, field: "waiting" | "granted" | "refused") => string} */
  const total = (list, field) => whole(sum(list.map((queue) => queue[field] ?? 0)));
  const columns = ["Rank|name", "Requests|wide l wrap grow", "Waiting|amount", "Granted|amount", "Refused|amount"];
  const rows = [...Map.groupBy(queues, (queue) => queue.rank ?? "all")].map(([rank, list]) => [
    rank, span("quiet", ranks[rank]), total(list, "waiting"), rank === "all" ? undefined : total(list, "granted"),
    total(list, "refused"),
  ]);
  const title = "Queue of " + origin;
  return rows.length > 0 && section(undefined, titled(title, total(queues, "waiting") + " waiting", columns, rows));
}

/** @param {API.LiveEndpoint} endpoint */
const oneNodeCells = (endpoint) => [
  [endpointState(endpoint), endpoint.error && span("quiet wider", ": " + endpoint.error)],
  endpoint.health === "unprobed" ? "none" : endpoint.health, endpoint.breaker, percent(endpoint.share ?? 0),
  endpoint.active, ...endpointFigures(endpoint),
];

/** @type {(nodes: API.LiveNode[], endpoint: API.LiveEndpoint) => import("./dom.js").Row[]} */
function endpointRows(nodes, endpoint) {
  const { origin, address, active } = endpoint;
  if (nodes.length === 1) return [[address, ...oneNodeCells(endpoint)]];
  const byNode = nodes.flatMap(({ name, missing, endpoints = [] }) => {
    const from = span("quiet indent", "from " + name);
    if (missing) return [[from, span("quiet", "not known: " + absenceText(missing))]];
    const own = endpoints.find((other) => other.origin === origin && other.address === address);
    return own ? [[from, ...oneNodeCells(own)]] : [];
  });
  const total = [make("b", {}, address), endpointState(endpoint), "", "", "", active, ...endpointFigures(endpoint)];
  return [total, ...byNode];
}

/** @param {API.Overview} overview */
function draw({ nodes, endpoints }) {
  const columns = [
    "Endpoint|name", "State|l wrap grow", "Health|wide l amount", "Breaker|wide l amount", "Share|wider amount",
    "Active|wider amount", "Requests|wide amount", "Failed|amount", "Latency|amount",
  ];
  const sections = [...Map.groupBy(endpoints, ({ origin }) => origin)].flatMap(([name, list]) => {
    const down = list.filter((endpoint) => endpoint.down).length;
    const note = `${down} of ${count(list.length, "endpoint")} down; counts since each node's start, ` +
      "latency of the last few successes";
    const rows = list.flatMap((endpoint) => endpointRows(nodes, endpoint));
    const errors = list.map(({ address, error }) =>
      error && make("p", { class: "quiet narrower" }, `${address}: ${error}`));
    return [section(undefined, titled(name, note, columns, rows), errors), queueTable(nodes, name)];
  });
  show("origin-list", sections.length ? sections : quiet("No origin has endpoints."));
}

/** @type {import("./session.js").Screen} */
export const origins = { scopes: ["read"], wants: () => ({ by_node: true }), draw };
