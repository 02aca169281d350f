// Builds dist/1 and dist/2 of an application with a library. The second has one more function.
import { mkdirSync, writeFileSync } from "node:fs";
import { build } from "vite";

mkdirSync("app");
writeFileSync("app/index.html", `<!doctype html><body><script type="module" src="/main.js"></script>`);
for (const version of [1, 2]) {
  writeFileSync("app/main.js", `
    import postcss from "postcss";
    const sheet = postcss.parse("a { order: ${version} }");
    ${version === 2 ? `sheet.walkDecls((d) => { d.value += " updated"; });` : ""}
    document.title = "version " + sheet.first.first.value;`);
  await build({ root: "app", logLevel: "error", build: { outDir: `../dist/${version}` } });
}
