// The screen Now: the traffic of the last five minutes.
import { heading, link, make, quiet, show, showList, titled } from "./dom.js";
import { bytes, capital, fromCache, millis, percent, rate, seconds, short, sum, whole } from "./format.js";
import { answering, nodeState } from "./nodes.js";
import { drawPlots } from "./now-plots.js";
import { endpointFigures, endpointState } from "./origins.js";
import { gauge, spark } from "./plot.js";
import { age, may, whyMissing } from "./session.js";
import { fetchList } from "./top.js";

/** @type {(name: string, value: string, unit: string, period?: string, className?: string) => Element} */
const figure = (name, value, unit, period, className) => make("div", {},
  make("dt", {}, name), make("dd", { class: className }, value, " ", make("small", {}, unit)),
  make("dd", { class: "period" }, period));

/**
 * longPeriod is shorter than five minutes if all nodes have started since.
 * @param {API.Overview} overview
 */
function longPeriod({ nodes }) {
  const uptime = Math.max(...nodes.map(({ state }) => state ? age(state.started) : 0));
  return "last " + (uptime < 300 ? seconds(uptime) : "5 minutes");
}

/** @param {API.Overview} o */
function drawFigures(o) {
  const [recent, longer] = ["last 10 seconds", longPeriod(o)];
  const hasManyErrors = o.errors_last_minute > .01 * 60 * o.requests_per_second;
  show("figures",
    figure("Requests", rate(o.requests_per_second), "per second", recent),
    figure("Hit ratio", o.requests ? percent(fromCache(o)) : "–", "of requests", longer),
    figure("Byte hit ratio", o.requests || o.bytes_per_second ? percent(o.byte_hit_ratio) : "–", "", longer),
    figure("Server errors", whole(o.errors_last_minute), "", "last minute", hasManyErrors ? "bad" : undefined),
    figure("Hit latency", millis(o.hit_latency.p99_ms), "p99", longer),
    figure("Miss latency", millis(o.fetch_latency.p99_ms), "p99", longer),
    figure("Sent", bytes(o.bytes_per_second), "per second", recent),
    figure("Connections", whole(o.connections), "open", "now"),
    o.prefetches && figure("Prefetches", whole(o.prefetches.served), `served, ${whole(o.prefetches.refused)} refused`,
      longer));
}

/** @param {API.LiveNode} node */
function nodeFigures(node) {
  const { state, series = [] } = node;
  if (!state) return [];
  return [
    short(node.requests_per_second), spark(series), sum(series) ? percent(fromCache(node)) : undefined,
    bytes(node.bytes_per_second), bytes(node.peer_bytes_per_second ?? 0), gauge(state.memory), gauge(state.disk),
    percent(node.cpu), state.uplink_load === undefined ? undefined : percent(state.uplink_load),
  ];
}

/** @param {API.Overview} overview */
function drawNodes(overview) {
  const columns = [
    "Node", "State|l wrap words", "Requests/s", "5 minutes|wide l", "Hit ratio", "Sent/s|wide", "To peers/s|widest",
    "Memory|wide", "Disk|wide", "CPU|wide",
  ];
  if (overview.nodes.some((node) => node.state?.uplink_load !== undefined)) columns.push("Uplink");
  const rows = overview.nodes.map((node) => [link("nodes", {}, node.name), nodeState(node), ...nodeFigures(node)]);
  show("node-traffic", titled("Nodes", answering(overview) + "; hit ratio of the " + longPeriod(overview), columns, rows));
}

/** @param {API.LiveHost} host */
function hostRow(host) {
  const { name, requests_per_second: requests, bytes_per_second: sent } = host;
  const errors = [host.client_errors_per_second, host.errors_per_second].map((n) => n ? short(n) : undefined);
  const hitRatio = requests ? percent(fromCache(host)) : undefined;
  const sentText = requests || sent ? bytes(sent) : undefined;
  return [link("requests", { host: name }, name), short(requests), hitRatio, ...errors, sentText];
}

/** @param {API.Overview} overview */
function drawOrigins({ endpoints }) {
  const columns = ["Origin", "Endpoint|url", "State|l", "Requests|wide", "Failed|wide", "Latency"];
  const rows = endpoints.map((endpoint, i) => [
    endpoint.origin === endpoints[i - 1]?.origin ? "" : link("origins", {}, endpoint.origin),
    endpoint.address, endpointState(endpoint), ...endpointFigures(endpoint),
  ]);
  show("origin-summary", rows.length > 0 && titled("Origins", "counts since each node's start", columns, rows));
}

/** @type {import("./session.js").Screen} */
export const now = {
  scopes: ["read"],
  wants: () => ({ lists: may("requests") && "fetches" }),
  draw(overview) {
    drawFigures(overview);
    drawPlots(overview);
    drawNodes(overview);
    showList("missed", may("requests")
      ? fetchList(overview, 14)
      : [heading("Most fetched from origins"), quiet(capital(whyMissing("requests")) + ".")]);
    const columns = ["Host|url", "Requests/s", "Hit ratio", "4xx/s|wide", "5xx/s|wide", "Sent/s|wide"];
    showList("hosts", titled("Hosts", "last 10 seconds", columns, overview.hosts.map(hostRow)));
    drawOrigins(overview);
  },
};
