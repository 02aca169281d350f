// Calls the node's API, once or again and again.
import { clearRetried, Refusal, report, reportRetried } from "./notice.js";
import { session } from "./session.js";

/** NoResponse is the error of a request that got no response. The node may still have carried it out. */
class NoResponse extends Error {
  message = "the node does not respond";
}

/** @type {(path: string, body?: object, signal?: AbortSignal) => Promise<Response>} */
async function request(path, body, signal) {
  const headers = new Headers({ Authorization: "Bearer " + sessionStorage.token });
  if (body) headers.set("Content-Type", "application/json");
  const options = { method: body ? "POST" : "GET", headers, body: JSON.stringify(body), signal };
  const response = await fetch("v1/" + path, options).catch((error) => {
    throw signal?.aborted ? error : new NoResponse();
  });
  if (response.ok) return response;
  const refusal = new Refusal(response.status, await response.json().catch(() => ({})));
  if (response.status === 401) dispatchEvent(new CustomEvent("unauthorized", { detail: refusal.message }));
  throw refusal;
}

/**
 * api sends a GET, or a POST if there is a body.
 * @template T
 * @param {string} path
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export const api = async (path, body, signal) => (await request(path, body, signal)).json();

/**
 * wasRefused reports whether a request that failed is known to have changed nothing.
 * @param {unknown} error
 */
export const wasRefused = (error) => error instanceof Refusal && error.status < 500;

/**
 * mayPass reports whether a request that failed may succeed when it is repeated.
 * @param {unknown} error
 */
export const mayPass = (error) => error instanceof NoResponse || (error instanceof Refusal && error.isTemporary);

export const pause = (/** @type {number} */ ms) => new Promise((done) => setTimeout(done, ms));

/**
 * repeat calls step again a second after it ends, until the screen is left or the node refuses.
 * @param {(signal: AbortSignal) => Promise<unknown>} step
 */
export async function repeat(step) {
  const { signal } = session.visit;
  while (!signal.aborted) {
    try {
      await step(signal);
    } catch (error) {
      if (error instanceof Refusal && !error.isTemporary) return report(error);
      reportRetried(error);
    }
    await pause(1000);
  }
}

/**
 * stream reads server-sent events. EventSource cannot send the token in a header.
 * @template T
 * @param {string} path
 * @param {(event: T, isFirst: boolean) => void} each
 */
export const stream = (path, each) => repeat(async (signal) => {
  const { body } = await request(path, undefined, signal);
  const reader = /** @type {NonNullable<typeof body>} */ (body).pipeThrough(new TextDecoderStream()).getReader();
  clearRetried();
  let rest = "";
  let isFirst = true;
  for (let chunk = await reader.read(); !chunk.done && !signal.aborted; chunk = await reader.read()) {
    const events = (rest + chunk.value).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) {
      try {
        each(JSON.parse(event.slice("data: ".length)), isFirst);
      } catch (error) {
        reportError(error);
      }
      isFirst = false;
    }
  }
});
