// What all screens share: the token's rights, the latest overview, and the way to another screen.
import { query } from "./dom.js";
import { seconds } from "./format.js";

/**
 * @typedef {object} Screen
 * @property {string[]} scopes the token needs one of them
 * @property {(params: Record<string, string>) => import("./dom.js").Params} [wants] optional parts of the overview
 * @property {(overview: API.Overview) => void} [draw] is called with each overview
 * @property {(params: Record<string, string>, resumed: boolean) => void | Promise<void>} [enter] starts its requests
 * @property {boolean} [snapshot] the screen does not change after enter
 * @property {() => void} [resize] draws again what draw does not
 * @property {() => void} [forget] drops its data at a sign-out
 * @property {Record<string, (values: Record<string, string>) => unknown>} [forms] what its forms do, by id
 * @property {Record<string, (value: string) => unknown>} [buttons] what its buttons do, by data-action
 */

export const session = {
  /** @type {API.Me | undefined} The token's name and scopes, after the sign-in. */
  me: undefined,
  /** @type {API.Overview | undefined} */
  overview: undefined,
  /** Ends the requests of the current screen. */
  visit: new AbortController(),
  /** The name of the screen that is shown. */
  screen: "",
  /** The address at which the screen was entered. Entering it again keeps what was typed. */
  entered: "",
};

export const may = (/** @type {string} */ scope) => session.me?.scopes.includes(scope) ?? false;

export const mayExplain = () => may("read") || may("requests");

/**
 * whyMissing says how to get a scope that the token lacks.
 * @param {string} scope
 */
export const whyMissing = (scope) => session.me?.missing[scope] ?? "";

/**
 * age returns the seconds since a time, by the node's clock if that is known.
 * @param {string} time
 */
export function age(time) {
  const now = session.overview ? Date.parse(session.overview.time) : Date.now();
  return (now - Date.parse(time)) / 1000;
}

export const ago = (/** @type {string} */ time) => seconds(age(time)) + " ago";

/** @type {(screen: string, params: import("./dom.js").Params) => void} */
export function go(screen, params) {
  const hash = `#${screen}?${query(params)}`;
  session.entered = "";
  if (location.hash === hash) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}

/**
 * stay is go for the current screen, and keeps what was typed. state becomes history.state.
 * @type {(params: import("./dom.js").Params, state?: string) => void}
 */
export function stay(params, state) {
  const hash = `#${session.screen}?${query(params)}`;
  if (location.hash === hash) history.replaceState(state, "");
  else history.pushState(state, "", hash);
  session.entered = location.href;
  dispatchEvent(new Event("resume"));
}
