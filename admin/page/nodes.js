// The screen Nodes: versions, cache use, certificates, and the buttons that move traffic.
import { api, pause, repeat } from "./api.js";
import { button, make, quiet, section, show, span, titled } from "./dom.js";
import { absenceText, bytes, clock, seconds, sentence, some, whole } from "./format.js";
import { notify } from "./notice.js";
import { gauge } from "./plot.js";
import { age, ago, may, session, whyMissing } from "./session.js";

/** @type {API.CertificateList | undefined} */
let certificates;

/** @param {API.Overview} overview */
export const hasDNS = ({ nodes }) => nodes.some(({ state }) => state && !state.without_dns);

/** @param {API.Overview} overview */
export function answering({ nodes, time }) {
  const part = `${nodes.filter((node) => node.state).length} of ${nodes.length}`;
  return document.body.classList.contains("stale") ? `${part} answered at ${clock(time)}` : `${part} answer`;
}

/** @param {API.LiveNode} node */
export function nodeState({ missing, state, out }) {
  const text = some(", ", absenceText(missing) ?? state?.phase, out && "out of DNS");
  if (missing === "unreachable") return span("bad", text);
  return span(text === "serving" ? undefined : "warn", text);
}

/** @param {API.CertificateList} list */
function certificateTable({ certificates: list, total, unavailable = {} }) {
  const left = (/** @type {string | undefined} */ time) => time && age(time) < 0 && seconds(-age(time));
  const rows = list.flatMap(({ name, source, nodes = [], expires, next_attempt: next, last_error: error }) => {
    const validity = left(expires) || span("bad", expires ? "expired" : "missing");
    const row = [name, source, nodes.join(", "), validity, source === "acme" ? left(next) || "now" : undefined];
    return error ? [row, span("bad", error)] : [row];
  });
  const note = total > list.length && `the ${list.length} most urgent of ${whole(total)}`;
  const columns = ["Name|wrap", "Source|wide l", "Nodes|l wrap", "Expires in", "Next attempt"];
  return section(undefined, titled("Certificates", note, columns, rows, "None."),
    Object.entries(unavailable).map(([node, why]) => quiet(`Node ${node} is not included: ${why}.`)));
}

/** @type {(overview: API.Overview, node: API.LiveNode) => Element} */
function controls(overview, { name, self, state, out }) {
  const drain = state?.phase === "draining" ? button("Undrain", "undrain", name) : button("Drain", "drain", name);
  const takeOut = hasDNS(overview) && button("Remove from DNS", "takeOut", name);
  const dns = out ? button("Add to DNS", "putIn", name) : takeOut;
  return span("actions", self && drain, overview.nodes.length > 1 && dns);
}

/** @type {(overview: API.Overview, node: API.LiveNode) => import("./dom.js").Row} */
function nodeRow(overview, node) {
  const { name, self, site, state, hosts_hash: hostsHash } = node;
  const hash = hostsHash ? "hosts " + hostsHash : overview.nodes.length === 1 && state?.config_hash.slice(0, 8);
  return [
    [name, self && span("quiet wide", " (this node)")], site, nodeState(node), state?.version,
    state && some(", ", hash, "loaded " + ago(state.config_loaded)), state?.connections,
    state && seconds(age(state.started)), controls(overview, node),
  ];
}

/** @type {(nodes: API.LiveNode[], title: string, field: "memory" | "disk") => Element} */
function tierTable(nodes, title, field) {
  const rows = nodes.flatMap(({ name, state }) => {
    const tier = state?.[field];
    if (!tier) return [];
    return [[name, gauge(tier), bytes(tier.bytes), bytes(tier.bytes_max), whole(tier.objects), whole(tier.evictions)]];
  });
  return section("w6", titled(title, "", ["Node", "Full", "Used", "Capacity|wide", "Objects", "Evicted|wide"], rows));
}

/** @param {API.Overview} overview */
function draw(overview) {
  const columns = [
    "Node", "PoP|wide l", "State|l wrap words", "Version|wide l", "Configuration|wider l", "Connections|wide", "Uptime",
  ];
  if (may("drain")) columns.push("Traffic");
  const rows = overview.nodes.map((node) => nodeRow(overview, node));
  const actions = hasDNS(overview) ? "drained or removed from DNS" : "drained";
  show("node-list",
    section(undefined, titled("Nodes", answering(overview), columns, rows)),
    make("div", { class: "grid" },
      tierTable(overview.nodes, "Memory", "memory"), tierTable(overview.nodes, "Disk", "disk")),
    certificates && certificateTable(certificates),
    !may("drain") && quiet(`Nodes cannot be ${actions} here, because ${whyMissing("drain")}.`));
}

/** @type {import("./session.js").Screen} */
export const nodes = {
  scopes: ["read"],
  draw,
  enter() {
    repeat(async (signal) => {
      certificates = await api("certificates?limit=50", undefined, signal);
      if (session.overview) draw(session.overview);
      await pause(4000);
    });
  },
  forget() {
    certificates = undefined;
  },
  buttons: {
    async takeOut(target) {
      const change = { action: "out", target };
      /** @type {API.Nodes} */
      const { warnings = [] } = await api("nodes", { ...change, dry_run: true });
      const question = some("\n", `Remove ${target} from DNS answers?`, ...warnings.map(sentence));
      if (confirm(question)) await api("nodes", change);
    },
    putIn: (target) => api("nodes", { action: "in", target }),
    async drain(name) {
      if (!confirm(`Drain ${name} and send its clients to other nodes?`)) return;
      /** @type {{warnings?: string[]}} */
      const { warnings = [] } = await api("drain", {});
      notify(warnings.map((text) => span("line", sentence(text))));
    },
    undrain: () => api("undrain", {}),
  },
};
