// The screen URL: what each node has stored for a request, and what it would do now.
import { api } from "./api.js";
import { at, eachOnALine, facts, fieldsOf, heading, link, make, quiet, section, show, span, table } from "./dom.js";
import { absenceText, bytes, clipped, clock, count, lines, seconds } from "./format.js";
import { key } from "./plot.js";
import { ago, may, session, stay } from "./session.js";

const introduction = "Enter a URL to see what each node has stored for it and what it would do now. " +
  "Nothing is fetched.";
const queryNote = "Top lists omit the query. If the requests had one, this is another URL: " +
  "choose theirs under “Show its requests”.";
const rememberedMax = 20;

// Headers may hold cookies, so they stay out of the address. The browser's history has only an ID, and the tab's
// storage has the values until the sign-out.

/** @returns {{id: string, headers: string, client: string}[]} */
const remembered = () => JSON.parse(sessionStorage.explained ?? "[]");

/** @param {Record<string, string>} values */
function submit({ url, headers, client }) {
  const id = String(Math.random());
  sessionStorage.explained = JSON.stringify([{ id, headers, client }, ...remembered()].slice(0, rememberedMax));
  show("explanation");
  scrollTo(0, 0);
  stay({ url }, id);
}

/** @type {(params: Record<string, string>, resumed: boolean) => Promise<void>} */
async function enter({ url = "", from }, resumed) {
  if (resumed && at("explanation").hasChildNodes()) return;
  const fields = fieldsOf("explain");
  fields.url.value = url;
  const typed = remembered().find(({ id }) => id === history.state);
  if (typed) {
    fields.headers.value = typed.headers;
    fields.client.value = typed.client;
  }
  show("explanation", !url && quiet(introduction));
  if (!url) return;
  const request = { url, headers: lines(fields.headers.value), client: fields.client.value };
  draw(await api("explain", request, session.visit.signal), from ? queryNote : "");
}

/** @param {API.StoredCopy} copy */
function copyFacts(copy) {
  const never = copy.why_no_stale_if_error && `never: ${copy.why_no_stale_if_error}`;
  return [
    ["Response", `${copy.status}, ${bytes(copy.bytes)}`], ["Cache-Control", copy.cache_control],
    ["TTL", `${seconds(copy.lifetime)}, by ${copy.lifetime_from}`], ["Cache tags", copy.groups?.join(", ")],
    ["Stale in a refresh", copy.stale_while_revalidate && seconds(copy.stale_while_revalidate)],
    ["Stale on errors", copy.stale_if_error ? seconds(copy.stale_if_error) : never],
  ];
}

/** @param {API.NodeExplanation} summary */
const summaryFacts = ({ why, remedy, route, rules, origin, key: keyLines, vary, variants = 0, ...rest }) => facts([
  ["Cause", remedy && why], ["Remedy", remedy], ["Route", route], ["Matches", eachOnALine(rules)],
  ["Origin", origin], ["Cache key", eachOnALine(keyLines?.map((line) => clipped(line, 400)))],
  ["Varies by", vary && `${vary.join(", ")} (${count(variants, "variant")} on ${rest.node})`],
  ...rest.copy ? copyFacts(rest.copy) : [],
  ["Image", rest.image], ["Prefetch", rest.prefetch],
  ...(rest.purges ?? []).map(({ id, soft, time, actor, what }) =>
    [soft ? "Soft-purged" : "Purged",
      [`${ago(time)} by ${actor}: `, id ? link("purge", { id }, clipped(what)) : what]]),
  ["Note", rest.note],
]);

/** @param {API.NodeExplanation} node */
function nodeRow({ node, hit, key: keyLines, action, why, copy }) {
  const kind = keyLines ? "fetched" : "uncacheable";
  const now = [key(hit ? "hit" : kind), action, why && span("quiet", ": " + absenceText(why))];
  if (!copy) return [node, now];
  const freshFor = copy.ttl > 0 ? seconds(copy.ttl) : "stale";
  return [node, now, copy.tiers.join(" and "), copy.etag, seconds(copy.age), freshFor];
}

/** @type {(explanation: API.Explanation, note: string) => void} */
function draw({ summary, nodes }, note) {
  const { url = "" } = summary;
  const parsed = URL.parse(url);
  const hits = `a hit on ${nodes.filter((node) => node.hit).length} of ${count(nodes.length, "node")}`;
  const columns = ["Node", "Now|l wrap", "Stored in|wide l", "ETag|wider l wrap", "Age|wide", "Fresh for"];
  show("explanation",
    section(undefined, heading(clipped(url), `${hits}, as of ${clock(Date.now())}`), note && quiet(note),
      summaryFacts(summary)),
    table("What each node would do", columns, nodes.map(nodeRow)),
    make("p", { class: "actions" },
      may("purge") && summary.key && link("purge", { url }, "Purge this URL"),
      may("requests") && link("requests", { host: parsed?.host, path: parsed?.pathname }, "Show its requests")));
}

/** @type {import("./session.js").Screen} */
export const url = {
  scopes: ["read", "requests"],
  enter,
  snapshot: true,
  forms: { explain: submit },
};
