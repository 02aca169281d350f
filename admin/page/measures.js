// The screen Measures: temporary blocks, maintenance and bypass.
import { api, repeat, wasRefused } from "./api.js";
import {
  at, button, fieldsOf, formAt, labelOf, link, make, passFocus, query, show, showList, titled, warning,
} from "./dom.js";
import { capital, count, seconds, sentence, some } from "./format.js";
import { report } from "./notice.js";
import { age, may, session, whyMissing } from "./session.js";

/** @param {API.Measure | API.MeasureOrder} measure */
const textOf = ({ kind, client, agent, host, except }) => some(" ",
  capital(kind), client, agent && `agent "${agent}"`, "on", host ?? "all hosts", except && "except for " + except);

/**
 * blockLink leads to the form. A client chooses its user agent, and with a * in it would choose who else is blocked.
 * A token for some hosts must name one of them.
 * @type {(value: string | undefined, field: string, host?: string) => Element | string}
 */
export function blockLink(value, field, host) {
  if (!value || value.includes("*") || !may("measures")) return "";
  const pattern = value.replace(/…$/, "*"); // lists keep only the beginning of a very long user agent
  const href = "#measures?" + query({ [field]: pattern, host: session.me?.hosts && host });
  return make("a", { href, "aria-label": "Block " + value }, "Block");
}

/** onlyHost returns the host of a token that covers no other, or "". */
function onlyHost() {
  const [host = "", other] = session.me?.hosts ?? [];
  return other || host.includes("*") ? "" : host;
}

/** @param {API.Overview} overview */
export function drawInForce({ measures = [] }) {
  const first = measures.find(({ kind }) => kind !== "block") ?? measures[0];
  show("in-force", first && session.screen !== "measures" && [
    link("measures", {}, count(measures.length, "temporary measure")),
    ": " + textOf(first), measures.length > 1 && ", …",
  ]);
}

function formChanged() {
  const { kind, client, agent, host } = fieldsOf("measure-form");
  const isBlock = kind.value === "block";
  host.required = !isBlock || !!session.me?.hosts;
  host.placeholder = host.required ? session.me?.hosts?.[0] ?? "www.example.com" : "all";
  for (const field of [client, agent]) {
    field.disabled = !isBlock;
    labelOf(field).hidden = !isBlock;
  }
}
at("measure-form").oninput = formChanged;

/** @param {API.Measure} measure */
const endOrder = ({ kind, host, client, agent }) => JSON.stringify({ kind, host, client, agent, end: true });

/** @param {API.Measures} list */
function measureTable({ measures, missing, stopped = [] }) {
  const rows = measures.map((measure) => [
    textOf(measure), measure.by, seconds(-age(measure.expires)),
    may("measures") ? button("End", "endMeasure", endOrder(measure), "link large") : "",
  ]);
  return [
    titled("Active measures", "", ["Measure|wrap grow", "By|wide l", "Ends in", "Action"], rows, "None."),
    Object.entries(missing).map(([node, why]) => warning(`Not confirmed by node ${node}: ${why}.`)),
    stopped.map((node) => warning(`Node ${node} is stopped. It gets the measures when it returns.`)),
  ];
}

/** @param {API.MeasureOrder} order */
async function send(order) {
  const focused = document.activeElement;
  try {
    show("measure-list", measureTable(await api("measures", order)));
  } catch (error) {
    if (wasRefused(error)) throw error;
    const outcome = `the measure may ${order.end ? "have ended" : "be in force"}: check the list of active measures`;
    throw new Error(`${/** @type {Error} */ (error).message}, so ${outcome}`, { cause: error });
  }
  passFocus(focused, "measure-list"); // a button that kept the focus would now end another measure
}

/**
 * apply lets the node check the form, and then asks about the measure as the node has read it.
 * @param {Record<string, string>} values
 */
async function apply(values) {
  const filled = Object.entries(values).filter(([, value]) => value.trim());
  const order = /** @type {API.MeasureOrder} */ (/** @type {unknown} */ (Object.fromEntries(filled)));
  /** @type {API.Measures} */
  const { measures: [measure], warnings = [] } = await api("measures", { ...order, dry_run: true }, session.visit.signal);
  const duration = at("measure-form").querySelector("[name=for] :checked")?.textContent;
  if (!confirm(some("\n", `Apply for ${duration}: ${textOf(measure)}?`, ...warnings.map(sentence)))) return;
  await send(order);
  formAt("measure-form").reset();
  formChanged();
  const buttons = [...at("measure-list").querySelectorAll("button")];
  buttons.find(({ value }) => value === endOrder(measure))?.closest("tr")?.scrollIntoView({ block: "nearest" });
}

/** @type {import("./session.js").Screen} */
export const measures = {
  scopes: ["read", "measures"],
  enter({ client = "", agent = "", host = onlyHost() }, resumed) {
    at("measure-form").hidden = !may("measures");
    if (!may("measures")) report(new Error(whyMissing("measures")));
    if (!resumed) {
      fieldsOf("measure-form").client.value = client;
      fieldsOf("measure-form").agent.value = agent;
      fieldsOf("measure-form").host.value = host;
      formChanged();
    }
    repeat(async (signal) => showList("measure-list", measureTable(await api("measures", undefined, signal))));
  },
  forms: { "measure-form": apply },
  buttons: {
    endMeasure(text) {
      const order = JSON.parse(text);
      return confirm(`End: ${textOf(order)}?`) && send(order);
    },
  },
};
