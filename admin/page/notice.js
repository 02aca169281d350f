// Shows one message at a time: below the field that it concerns, in its form, or at the top of the window.
import { all, at, labelOf, make, show, span } from "./dom.js";
import { capital } from "./format.js";
import { session } from "./session.js";

/** A Refusal is the API's response to a request that failed. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {Partial<API.Problem>} problem
   */
  constructor(status, problem) {
    super(problem.detail ?? `status ${status}`);
    this.status = status;
    this.fields = problem.errors ?? [];
  }

  get isTemporary() {
    return this.status >= 500 || this.status === 429;
  }
}

/**
 * fieldFor returns the visible field that the API knows by path. data-fields lists a field's names in the API.
 * @type {(path: string, form?: HTMLFormElement | null) => HTMLElement | undefined}
 */
function fieldFor(path, form) {
  const wanted = path.replace(/\[.*/, "");
  const fields = /** @type {HTMLInputElement[]} */ ([...form?.querySelectorAll("[name]") ?? []]);
  return fields.find((field) =>
    field.checkVisibility() && (field.dataset.fields ?? field.name).split(" ").includes(wanted));
}

/**
 * notify without a message removes the last one.
 * @type {(message?: import("./dom.js").Content, form?: HTMLFormElement | null, field?: HTMLElement) => void}
 */
export function notify(message, form, field) {
  const notice = at("notice");
  for (const invalid of all("[aria-invalid]")) {
    invalid.removeAttribute("aria-invalid");
    invalid.removeAttribute("aria-describedby");
  }
  if (field) {
    field.setAttribute("aria-invalid", "true");
    field.setAttribute("aria-describedby", "notice");
    labelOf(field).after(notice);
  } else if (form?.checkVisibility()) {
    form.append(notice);
  } else if (notice.parentElement !== at("main")) {
    at("ranges").before(notice);
  }
  show("notice", message);
  if (notice.parentElement !== at("main")) notice.scrollIntoView({ block: "nearest" });
}

const formOfScreen = () => document.querySelector(`[data-screen="${session.screen}"]`)?.querySelector("form");
const isUnwanted = (/** @type {Error} */ error) => !session.me || error.name === "AbortError";

/**
 * report shows an error, by default in the screen's form.
 * @type {(error: unknown, form?: HTMLFormElement | null) => void}
 */
export function report(error, form = formOfScreen()) {
  if (!(error instanceof Error) || isUnwanted(error)) return;
  const errors = error instanceof Refusal ? error.fields : [];
  const field = errors.length ? fieldFor(errors[0].field, form) : undefined;
  const title = field ? labelOf(field).firstChild?.textContent?.split(",")[0].trim() : capital(error.message);
  const texts = errors.map((e) => e.detail).filter((text) => field || !error.message.includes(text));
  const lines = texts.map((text) => span("line", capital(text) + "."));
  notify(span("failure", lines.length ? make("b", {}, title) : title + ".", lines), form, field);
}

/**
 * reportRetried shows the refusal of a request that is repeated. It does not replace the error of an action.
 * A lost connection has its own notice.
 * @param {unknown} error
 */
export function reportRetried(error) {
  if (!(error instanceof Refusal) || isUnwanted(error) || at("notice").querySelector(".failure")) return;
  notify(span("retried", capital(error.message) + "."));
}

export const clearRetried = () => at("notice").querySelector(".retried")?.remove();
