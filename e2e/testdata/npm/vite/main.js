import "./style.css";

// Like a route that the visitor opens much later.
window.openLazyRoute = async () => (await import("./lazy.js")).default === `lazy ${VERSION}`;

import("./page.js").then(
  (page) => {
    const style = getComputedStyle(document.body).zIndex;
    if (page.default !== `page ${VERSION}` || style !== `${VERSION}`) {
      parent.report("failed", `version ${VERSION} got ${page.default} and style ${style}`);
    }
    parent.loaded(VERSION);
  },
  (error) => parent.report("failed", error),
);
