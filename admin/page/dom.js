// Builds and updates elements. Data only ever becomes text nodes and attribute values, never markup.

/**
 * Content is text, a node, or a list of contents at any depth. Empty values other than 0 are left out.
 * @typedef {Node | string | number | boolean | null | undefined | unknown[]} Content
 */
/** @typedef {Record<string, string | number | boolean | undefined>} Params */

export const at = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
export const formAt = (/** @type {string} */ id) => /** @type {HTMLFormElement} */ (at(id));

/** @param {string} selector */
export const all = (selector) => /** @type {HTMLElement[]} */ ([...document.querySelectorAll(selector)]);

/** @param {string} formID */
export const fieldsOf = (formID) =>
  /** @type {Record<string, HTMLInputElement>} */ (/** @type {unknown} */ (formAt(formID).elements));

/** @param {HTMLFormElement} form */
export const valuesOf = (form) => /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(form)));

/** @param {HTMLElement} field */
export const labelOf = (field) => /** @type {HTMLElement} */ (field.parentElement);

/** @type {(name: string, attributes?: Params, ...children: Content[]) => Element} */
export function make(name, attributes = {}, ...children) {
  const isSVG = /^(svg|path|line|rect|circle|text|title)$/.test(name);
  const element = isSVG ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined) element.setAttribute(key, String(value));
  }
  const present = /** @type {unknown[]} */ (children).flat(Infinity).filter((child) => child || child === 0);
  element.append(...present.map((child) => child instanceof Node ? child : String(child)));
  return element;
}

/**
 * show updates an element in place, so that focus, selection and scrolling survive.
 * @type {(id: string, ...children: Content[]) => void}
 */
export const show = (id, ...children) => patch(at(id), make("div", {}, children));

/** @type {(parent: Element, model: Element) => void} */
function patch(parent, model) {
  const have = [...parent.childNodes];
  const want = [...model.childNodes];
  want.forEach((next, i) => {
    const old = have[i];
    if (!old) return parent.append(next);
    if (old.isEqualNode(next)) return;
    const isSameKind = old instanceof Element && next instanceof Element && old.nodeName === next.nodeName;
    if (!isSameKind) return old.replaceWith(next);
    for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    patch(old, next);
  });
  for (const old of have.slice(want.length)) old.remove();
}

/**
 * showList is show for rows that change places: they stand still, and say so, while one is aimed at.
 * @type {(id: string, ...children: Content[]) => void}
 */
export function showList(id, ...children) {
  const aimed = matchMedia("(hover: hover)").matches ? ":is(:hover, :focus-visible)" : ":focus-visible";
  const paused = at(id).querySelector(":is(a, button)" + aimed) !== null;
  at(id).classList.toggle("paused", paused);
  if (!paused) show(id, children);
}

/**
 * passFocus moves the focus from where an action began to its result, unless the user has moved on.
 * @type {(from: Element | null, id: string) => void}
 */
export function passFocus(from, id) {
  if ([from, document.body].includes(document.activeElement)) at(id).focus();
}

/**
 * keepFocus gives the focus to an element if the one that had it is gone or hidden.
 * @param {string} id
 */
export function keepFocus(id) {
  const focused = document.activeElement;
  if (focused === document.body || !focused?.checkVisibility()) at(id).focus({ preventScroll: true });
}

/** @type {(className: string | undefined, ...children: Content[]) => Element} */
export const span = (className, ...children) => make("span", { class: className }, children);

/** @type {(className: string | undefined, ...children: Content[]) => Element} */
export const section = (className, ...children) => make("section", { class: className }, children);

export const quiet = (/** @type {Content} */ text) => make("p", { class: "quiet" }, text);
export const warning = (/** @type {Content} */ text) => make("p", { class: "warn" }, text);
export const onPhone = (/** @type {Content} */ text) => make("small", { class: "narrow" }, text);
export const eachOnALine = (/** @type {string[] | undefined} */ list) => list?.map((text) => make("div", {}, text));

/** @type {(title: Content, note?: Content) => Element} */
export const heading = (title, note) => make("h2", {}, title, note && make("small", {}, note));

/** @param {Params} params */
export const query = (params) =>
  new URLSearchParams(Object.entries(params).flatMap(([name, value]) => value ? [[name, String(value)]] : []));

/** @type {(screen: string, params: Params, text: string) => Element} */
export const link = (screen, params, text) => make("a", { href: `#${screen}?${query(params)}`, title: text }, text);

/** @type {(text: string, action: string, value: string | number, className?: string) => Element} */
export const button = (text, action, value, className = "link") =>
  make("button", { type: "button", class: className, "data-action": action, value }, text);

/**
 * facts lists names with their values, and omits those without one.
 * @param {Content[][]} rows
 */
export const facts = (rows) => make("dl", { class: "facts" },
  rows.filter(([, value]) => value).map(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]));

/** @typedef {Content[] | Element} Row A row that is an element spans all columns. */

/**
 * table takes columns as "Title" or "Title|classes".
 * @type {(name: string, columns: string[], rows: Row[], empty?: string) => Element}
 */
export function table(name, columns, rows, empty = "Nothing yet.") {
  if (!rows.length) return quiet(empty);
  const heads = columns.map((column) => column.split("|"));
  const cells = (/** @type {Row} */ row) => row instanceof Element
    ? make("td", { colspan: heads.length, class: "wrap" }, row)
    : heads.map(([, classes], i) => make("td", { class: classes }, row[i] ?? "–"));
  const head = heads.map(([text, classes]) => make("th", { class: classes, scope: "col" }, text));
  return make("div", { class: "scroll" }, make("table", { "aria-label": name },
    make("thead", {}, make("tr", {}, head)),
    make("tbody", {}, rows.map((row) => make("tr", {}, cells(row))))));
}

/** @type {(name: string, note: Content, columns: string[], rows: Row[], empty?: string) => Element[]} */
export const titled = (name, note, columns, rows, empty) => [heading(name, note), table(name, columns, rows, empty)];
