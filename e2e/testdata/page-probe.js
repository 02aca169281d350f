// Runs before the admin page in tests: helpers for assertions, and a tap on its streams.
const $ = (selector) => document.querySelector(selector);
const visible = (selector) => [...document.querySelectorAll(selector)].filter((e) => e.checkVisibility());
const text = (selector) => visible(selector).map((e) => e.innerText).join("\n");
window.confirm = () => true;

// taps has the open streams, each with its first events.
const taps = new Set();
const realFetch = fetch;
window.fetch = async (url, options) => {
  const response = await realFetch(url, options);
  if (response.headers.get("Content-Type") !== "text/event-stream") return response;
  const tap = { events: [], rest: "" };
  taps.add(tap);
  options.signal.addEventListener("abort", () => taps.delete(tap));
  return new Response(response.body.pipeThrough(new TextDecoderStream()).pipeThrough(new TransformStream({
    start(out) { tap.send = (event) => out.enqueue(new TextEncoder().encode(event + "\n\n")); },
    transform(chunk) {
      const events = (tap.rest + chunk).split("\n\n");
      tap.rest = events.pop();
      tap.events = [...tap.events, ...events].slice(0, 3);
      events.forEach(tap.send);
    },
  })));
};

// replay gives the page the events of so many seconds, as fast as it draws them.
async function replay(seconds) {
  for (let i = 0; i < seconds; i++) {
    for (const tap of taps) tap.send(tap.events[i % tap.events.length]);
    await scheduler.yield();
  }
  return true;
}

// contrast returns the lowest contrast ratio (WCAG 2) of any visible text.
function contrast() {
  const luminance = (color) => color.match(/\d+/g).slice(0, 3).reduce((l, c, i) => l + [.2126, .7152, .0722][i] * ((c / 255 + .055) / 1.055) ** 2.4, .05);
  const ground = (e) => getComputedStyle(e).backgroundColor.startsWith("rgba") ? ground(e.parentElement) : getComputedStyle(e).backgroundColor;
  return Math.min(...visible("body *").filter((e) => e.innerText).map((e) => luminance(getComputedStyle(e).color) / luminance(ground(e))).map((r) => Math.max(r, 1 / r)));
}
