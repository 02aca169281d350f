// The screen DNS: each country's PoP, and the answer for one client.
import { api, repeat } from "./api.js";
import { at, eachOnALine, facts, fieldsOf, formAt, heading, make, query, show, span, titled, warning } from "./dom.js";
import { capital, percent, some, sum, whole } from "./format.js";
import { worldMap } from "./map.js";
import { clearRetried, Refusal } from "./notice.js";
import { key } from "./plot.js";
import { drawConfigWarnings } from "./problems.js";
import { go, session } from "./session.js";

/** @type {API.World | undefined} The latest assignment of countries to PoPs. */
let world;

/** @type {Record<string, string | undefined>} */
const continents = {
  AF: "Africa", AN: "Antarctica", AS: "Asia", EU: "Europe", NA: "North America", OC: "Oceania", SA: "South America",
};

/** @typedef {Map<string | undefined, string>} Colours The classes of each PoP. */

/** @type {(name: string | undefined, signal: AbortSignal) => Promise<API.World>} */
async function loadWorld(name, signal) {
  try {
    return await api("locate/countries?" + query({ name }), undefined, signal);
  } catch (error) {
    if (error instanceof Refusal && error.status === 422) { // the node is no name server
      world = undefined;
      at("locate").hidden = true;
    }
    drawWorld();
    throw error;
  }
}

/** @type {(params: Record<string, string>, resumed: boolean) => void} */
function enter({ name, address = "" }, resumed) {
  const fields = fieldsOf("locate");
  if (!resumed) {
    fields.address.value = address;
    show("location");
  }
  if (session.me?.dns_only) { // such a node has no overview
    repeat(async (signal) => {
      /** @type {API.Status} */
      const { config } = await api("status", undefined, signal);
      drawConfigWarnings([{ name: "", state: { config_warnings: config.warnings ?? [] } }]);
    });
  }
  let isFirst = !resumed;
  repeat(async (signal) => {
    world = await loadWorld(name, signal);
    clearRetried();
    at("locate").hidden = false;
    show("dns-names", [...new Set([...world.names, world.name])].map((text) => make("option", {}, text)));
    if (isFirst) fields.name.value = world.name;
    isFirst = false;
    drawWorld();
  });
  if (!address) return;
  repeat(async (signal) => drawLocation(await api("locate?" + query({ address, name }), undefined, signal)));
}
at("dns-names").onchange = () => formAt("locate").requestSubmit();

function drawWorld() {
  if (!world) return ["world", "dns-sites", "countries"].forEach((id) => show(id));
  // Colours go from west to east, so that PoPs with the same one are far apart.
  const sites = world.sites.toSorted((a, b) => (a.point?.Longitude ?? 181) - (b.point?.Longitude ?? 181));
  /** @type {Colours} */
  const colours = new Map(sites.map(({ name }, i) => [name, `pop p${i % 12}`]));
  drawMap({ ...world, sites }, colours);
  drawTables({ ...world, sites }, colours);
}

/** @type {(world: API.World, colours: Colours) => void} */
function drawMap({ name, sites, countries }, colours) {
  const width = at("world").parentElement?.clientWidth ?? 0;
  const description = "Countries by PoP: " + sites.map((site) => `${site.name} ${site.countries}`).join(", ");
  const { chart, project, annotate } = worldMap(width, description);
  const r = Math.max(1.5, width / 280);
  for (const country of countries) {
    const { x, y } = project(country.point.Latitude, country.point.Longitude);
    chart.append(make("circle", { class: colours.get(country.site) ?? "pop", cx: x, cy: y, r },
      make("title", {}, `${country.name}: ${some(", ", country.site, country.reason)}`)));
  }
  const placed = sites.flatMap((site) =>
    site.point ? [{ site, ...project(site.point.Latitude, site.point.Longitude) }] : []);
  for (const { site, x, y } of placed) {
    const box = { x: x - r - 2, y: y - r - 2, width: 2 * r + 4, height: 2 * r + 4 };
    const colour = site.available ? colours.get(site.name) : "pop";
    chart.append(make("rect", { class: colour, ...box }, make("title", {}, site.name)));
  }
  for (const { site, x, y } of placed) annotate(x, y, r + 2, site.name);
  const legend = make("small", {}, "dots are centres of population, squares are PoPs");
  show("world", make("figcaption", {}, "Answers for " + name.slice(0, -1), legend), chart);
}

/** @param {API.World["sites"][number]} site */
function siteState({ available, point }) {
  if (!available) return span("bad", "unavailable");
  return point ? "available" : span("warn", "no coordinates");
}

/** @type {(world: API.World, colours: Colours) => void} */
function drawTables({ sites, countries, warnings = [] }, colours) {
  const total = sum(sites.map((site) => site.answers));
  const swatch = (/** @type {string} */ name) => [key(colours.get(name)), name];
  const rows = sites.map((site) => [
    swatch(site.name), siteState(site), site.countries, whole(site.answers),
    total ? percent(site.answers / total) : undefined,
  ]);
  const source = session.me?.dns_only ? "this name server since its start" : "all name servers since their start";
  const problems = session.overview?.problems.filter(({ code }) => code === "dns-steering") ?? [];
  const unreported = warnings.filter((text) => !problems.some(({ subjects }) => subjects?.[0] === text));
  const columns = ["PoP", "State|l wrap", "Countries", "Answers", "Share"];
  show("dns-sites", titled("PoPs", `answers of ${source}, for all names`, columns, rows, "No nodes."),
    unreported.map((text) => warning("Warning: " + text)));

  const bySite = Map.groupBy(countries, (country) => country.site);
  const namesOf = (/** @type {string} */ site) =>
    bySite.get(site)?.map((country) => country.name).sort(Intl.Collator("en").compare).join(", ");
  const whyNone = bySite.get(undefined)?.[0].reason;
  show("countries",
    heading("Countries", "the map file, AS numbers and a city database can send single networks elsewhere"),
    facts([...sites.map(({ name }) => [swatch(name), namesOf(name)]), ["None", whyNone && capital(whyNone)]]));
}

/** @param {API.Location} location */
function drawLocation({ address, name, place, network, scope, records, ttl, reasons }) {
  const point = place.has_point && `${place.point.Latitude.toFixed(2)},${place.point.Longitude.toFixed(2)}`;
  const where = some(", ", place.site && "PoP " + place.site, place.country, continents[place.continent ?? ""],
    place.asn && "AS" + place.asn, point);
  const answers = records.map((record) => record.split("\t").slice(3).join(" "));
  show("location", heading(address, name), facts([
    ["Location", where ? `${where} (${place.source})` : "unknown"], ["Network", network], ["Scope", "/" + scope],
    ["Answer", answers.length ? eachOnALine(answers) : "no records (NODATA)"], ["TTL", ttl + " s"],
    ["Because", eachOnALine(reasons?.map(({ subject, text }) => `${subject}: ${text}`))],
  ]));
}

/** @type {import("./session.js").Screen} */
export const dns = {
  scopes: ["read"],
  enter,
  resize: drawWorld,
  forget() {
    world = undefined;
  },
  forms: { locate: ({ name, address }) => go("dns", { name, address }) },
};
