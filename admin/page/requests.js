// The screen Requests: the latest requests that match a filter, and the top lists.
import { stream } from "./api.js";
import { at, button, facts, fieldsOf, formAt, link, onPhone, query, show, span, table, valuesOf } from "./dom.js";
import { absenceText, bytes, clock, millis, some, whole } from "./format.js";
import { blockLink } from "./measures.js";
import { key } from "./plot.js";
import { go } from "./session.js";
import { drawTop } from "./top.js";

const rowsMax = 15;
const followedMax = 200; // a node sends the first so many requests of each second

const tail = {
  /** @type {API.LoggedRequest[]} */
  latest: [],
  /** @type {API.LoggedRequest[]} The rows on the screen. */
  shown: [],
  /** The index of the row whose details are open, or -1. */
  opened: -1,
  paused: false,
  /** Whether a filter is set that the top lists do not follow. */
  isNarrow: false,
};

/** @type {(batch: API.RequestBatch, isFirst: boolean) => string} */
function tailNote({ requests, skipped = 0, missing = {} }, isFirst) {
  return some("; ",
    !isFirst && `${whole(requests.length + skipped)} in the last second`,
    skipped > 0 && `${whole(skipped)} of them were skipped, so these are not the very latest: narrow the filter`,
    "a busy node keeps only a sample of earlier hits",
    ...Object.entries(missing).map(([node, why]) => `${node}: ${absenceText(why)}`));
}

/** @type {(params: Record<string, string>, resumed: boolean) => void} */
function enter(params, resumed) {
  if (!resumed) {
    for (const name of Object.keys(valuesOf(formAt("filter")))) fieldsOf("filter")[name].value = params[name] ?? "";
    tail.latest = [];
    drawTail(false);
    show("tail");
    show("tail-note");
  }
  tail.isNarrow = Object.keys(params).some((name) => name !== "host");
  const path = "tail?" + query({ ...params, recent: rowsMax, follow: followedMax });
  stream(path, (/** @type {API.RequestBatch} */ batch, isFirst) => {
    tail.latest = [...batch.requests.toReversed(), ...isFirst ? [] : tail.latest].slice(0, rowsMax);
    show("tail-note", tailNote(batch, isFirst));
    if (!tail.paused) drawTail(false, params.id ? 0 : -1);
  });
}

const hasFailed = (/** @type {API.LoggedRequest} */ r) => r.status >= 500 && r.kind !== "hit";

/** @param {API.LoggedRequest} r */
function outcome(r) {
  if (r.abandoned) return "abandoned";
  if (r.shared) return "shared";
  return hasFailed(r) ? "error" : r.kind;
}

/** @type {(r: API.LoggedRequest, index: number) => import("./dom.js").Row} */
function row(r, index) {
  const open = button(clock(r.time), "openRequest", index);
  open.setAttribute("aria-expanded", String(index === tail.opened));
  const url = [
    r.method !== "GET" && r.method + " ",
    r.target && link("url", { url: `${r.scheme}://${r.host}${r.target}` }, r.host + r.target),
    onPhone(some(", ", r.client, some(": ", outcome(r), r.why))),
  ];
  return [
    open, r.node, r.client && link("requests", { client: r.client }, r.client),
    span(r.status >= 500 ? "bad" : undefined, r.status || "–"), key(hasFailed(r) ? "failed" : r.kind, outcome(r)),
    url, r.why ?? "", bytes(r.bytes), millis(r.ms),
  ];
}

/** @param {API.LoggedRequest} r */
const details = (r) => facts([
  ["Request", `${r.method} ${r.scheme}://${r.host}${r.target} ${r.protocol}`], ["ID", r.id], ["Trace", r.trace],
  ["Client", [some(", ", r.client, r.user_agent), " ", blockLink(r.client, "client", r.host)]],
  ["Referrer", r.referer],
  ["Response", some(", ", r.status, `${bytes(r.bytes)} in ${millis(r.ms)} from ${r.node}`, r.aborted && "aborted")],
  ["Cache", some(": ", outcome(r), r.why)],
  ["Fetch", r.origin && `origin ${r.origin}, ${millis(r.fetch_ms)}`],
  ["Shared with", r.shared_with && link("requests", { id: r.shared_with }, r.shared_with)],
  ...(r.try_list ?? []).map(({ endpoint, error, status, ms }, i, list) =>
    [`Attempt ${i === list.length - 1 ? r.tries : i + 1}`, `${endpoint}: ${error ?? status} after ${millis(ms)}`]),
]);

/** @type {(paused: boolean, opened?: number) => void} */
function drawTail(paused, opened = -1) {
  Object.assign(tail, { paused, opened, shown: paused ? tail.shown : tail.latest });
  show("pause", paused ? "Resume" : "Pause");
  const columns = [
    "Time", "Node|wide l", "Client|wider l wrap name", "Status", "Outcome|wide l outcome", "URL|url",
    "Why|wider l why", "Size|wide amount", "Duration|wide amount",
  ];
  const rows = tail.shown.flatMap((r, i) => i === opened ? [row(r, i), details(r)] : [row(r, i)]);
  show("tail", table("Latest requests", columns, rows, "No recent request matches."));
}

at("tail").addEventListener("focusin", () => drawTail(true, tail.opened));

/** @type {import("./session.js").Screen} */
export const requests = {
  scopes: ["requests"],
  wants: ({ host }) => ({ host, lists: "fetches,requests,bytes,errors,reasons,clients,client-bytes,agents,referrers" }),
  draw: (overview) => drawTop(overview, tail.isNarrow),
  enter,
  forget: () => Object.assign(tail, { latest: [], shown: [], paused: false }),
  forms: { filter: (values) => go("requests", values) },
  buttons: {
    pause: () => drawTail(!tail.paused),
    openRequest(index) {
      drawTail(true, tail.opened === +index ? -1 : +index);
      at("tail").querySelectorAll("button")[+index].focus();
    },
  },
};
