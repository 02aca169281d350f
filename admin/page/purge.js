// The screen Purge: a form with a preview, a receipt, and the recent purges.
import { api, repeat, wasRefused } from "./api.js";
import {
  at, button, fieldsOf, formAt, heading, labelOf, link, make, onPhone, passFocus, quiet, show, showList, span, table,
  titled, valuesOf, warning,
} from "./dom.js";
import { capital, clipped, clock, count, sentence, some, whole } from "./format.js";
import { report } from "./notice.js";
import { ago, go, may, session, stay, whyMissing } from "./session.js";

/** @type {Record<string, string | undefined>} */
const examples = {
  urls: "https://www.example.com/page", prefixes: "www.example.com/products", hosts: "www.example.com",
  groups: "product-101",
};

/** @param {API.Receipt} receipt */
function targetsOf({ kind, targets = [], targets_total: total, host }) {
  if (kind === "all") return "everything";
  const more = total > 1 && `and ${whole(total - 1)} more`;
  return some(" ", kind !== "url" && kind, clipped(targets[0]), more, host && "of " + host);
}

const nameOf = (/** @type {API.Receipt} */ receipt) => `${receipt.mode} purge of ${targetsOf(receipt)}`;
const warningsOf = (/** @type {API.Receipt} */ { warnings = [] }) => warnings.map((text) => warning(sentence(text)));
const isApplied = (/** @type {string} */ state) => state === "applied" || state === "swept";

/** @param {API.Receipt} receipt */
function targetList({ targets = [], targets_total: total }) {
  const unlisted = total - targets.length;
  return total > 1 && make("ul", { class: "targets", tabindex: 0, "aria-label": "Targets" },
    targets.map((target) => make("li", {}, clipped(target))),
    unlisted > 0 && make("li", {}, `and ${whole(unlisted)} more`));
}

/**
 * nodesOf lists the state on each node, including those that a purge does not wait for.
 * @type {(receipt: API.Receipt) => {node: string, state: string, at?: string, counts?: API.Counts}[]}
 */
function nodesOf({ nodes: [self, ...others], counts, left = [], unknown = [] }) {
  return [
    { ...self, counts },
    ...others.filter(({ node }) => !unknown.includes(node)),
    ...left.map((node) => ({ node, state: "stopped" })),
    ...unknown.map((node) => ({ node, state: "not known" })),
  ];
}

/**
 * reachOf says where a purge is applied, or returns "" if that is everywhere.
 * @type {(receipt: API.Receipt, pending: string) => string}
 */
function reachOf(receipt, pending) {
  const nodes = nodesOf(receipt);
  const applied = nodes.filter(({ state }) => isApplied(state)).length;
  if (receipt.local) return "applied on this node";
  if (receipt.unknown) return `applied on ${count(applied, "node")}; not known for ${receipt.unknown.join(", ")}`;
  if (!receipt.converged) return pending;
  return applied < nodes.length ? `applied on ${applied} of ${nodes.length} nodes` : "";
}

function formChanged() {
  const { kind, host, targets } = fieldsOf("purge-form");
  labelOf(host).hidden = kind.value !== "groups";
  labelOf(targets).hidden = kind.value === "all";
  targets.required = kind.value !== "all";
  targets.placeholder = examples[kind.value] ?? "";
  show("preview");
}
at("purge-form").oninput = formChanged;

function requestBody() {
  const { kind, host, targets, mode, reason } = valuesOf(formAt("purge-form"));
  if (kind === "all") return { all: true, mode, reason };
  return { [kind]: kind === "groups" ? { host, names: targets } : targets, mode, reason };
}

/** preview offers a button that makes exactly the purge that was previewed. */
async function preview() {
  const body = requestBody();
  show("preview");
  /** @type {API.Receipt} */
  const receipt = await api("purges", { ...body, dry_run: true }, session.visit.signal);
  if (JSON.stringify(body) !== JSON.stringify(requestBody())) return; // the form has changed meanwhile
  const { memory, disk } = receipt.counts;
  const matches = some(" ", `${count(memory, "response")} in memory`, disk && `and about ${whole(disk)} on disk`);
  const name = nameOf(receipt);
  show("preview", make("p", {}, `On this node, a ${name} matches ${matches}.`), targetList(receipt),
    warningsOf(receipt), receipt.note && quiet(receipt.note),
    button("Purge on all nodes", "purge", JSON.stringify({ body, name }), "primary"));
  at("preview").scrollIntoView({ block: "nearest" });
}

/** @param {{body: object, name: string}} order */
async function send({ body, name }) {
  show("preview", quiet("Purging…"));
  try {
    /** @type {API.Accepted} */
    const { id } = await api("purges", body);
    go("purge", { id });
  } catch (error) {
    show("preview");
    const outcome = wasRefused(error) ? "has failed" : "has failed, or was not confirmed";
    throw new Error(`the ${name} ${outcome}: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
}

/** @param {API.Receipt[]} purges */
function drawRecent(purges) {
  const rows = purges.map((receipt) => {
    const { id, mode, actor, time } = receipt;
    const reach = receipt.warning ? "unknown host" : reachOf(receipt, "pending");
    const what = [link("purge", { id }, targetsOf(receipt)), mode === "soft" && onPhone(mode)];
    return [what, mode, actor, reach ? span("warn", reach) : "applied", ago(time)];
  });
  const columns = ["What|url", "Mode|wide l", "By|wide l", "State|l wrap words", "When"];
  showList("purges", titled("Recent purges", "", columns, rows, "None."));
}

/** @param {API.Receipt} receipt */
function drawReceipt(receipt) {
  const reach = reachOf(receipt, "not yet applied on all nodes");
  const result = [reach ? span("warn", reach) : "applied on all nodes", receipt.reason && "; " + receipt.reason];
  const rows = nodesOf(receipt).map(({ node, state, at: time, counts }) => [
    node, isApplied(state) ? "applied" : span(state === "unreachable" ? "bad" : "warn", state),
    time && clock(time), counts?.memory, counts?.disk,
  ]);
  show("receipt", heading(capital(nameOf(receipt)), result),
    warningsOf(receipt), targetList(receipt),
    table("State on each node", ["Node", "State|l", "At|wide", "In memory", "On disk only"], rows),
    receipt.left && quiet("A stopped node applies the purge when it returns and reaches the others."),
    receipt.note && quiet(capital(receipt.note) + "."));
}

/** @type {(params: Record<string, string>, resumed: boolean) => Promise<void>} */
async function enter({ id, url }, resumed) {
  const mayPurge = may("purge") || may("purge:all");
  for (const option of fieldsOf("purge-form").kind.querySelectorAll("option")) {
    option.hidden = option.disabled = !may(option.value === "all" ? "purge:all" : "purge");
  }
  if (!may("purge")) fieldsOf("purge-form").kind.value = "all";
  at("purge-form").hidden = !mayPurge;
  if (!mayPurge) report(new Error(whyMissing("purge")));
  if (url && !resumed) fieldsOf("purge-form").targets.value = url;
  if (!resumed) formChanged();
  show("receipt");
  repeat(async (signal) => {
    /** @type {{purges: API.Receipt[]}} */
    const { purges } = await api("purges", undefined, signal);
    drawRecent(purges);
  });
  let focused = resumed ? null : document.activeElement;
  if (id) {
    repeat(async (signal) => {
      drawReceipt(await api(`purges/${encodeURIComponent(id)}?counts=all`, undefined, signal));
      if (focused) passFocus(focused, "receipt");
      focused = null;
    });
  }
  if (url && !resumed && mayPurge) await preview();
}

/** @type {import("./session.js").Screen} */
export const purge = {
  scopes: ["read", "purge", "purge:all"],
  enter,
  forms: {
    "purge-form"() {
      stay({}); // without the receipt of an earlier purge
      return preview();
    },
  },
  buttons: { purge: (order) => send(JSON.parse(order)) },
};
