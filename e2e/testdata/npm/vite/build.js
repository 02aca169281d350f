// Builds dist/1 to dist/N. Every chunk gets a new name in each version, and is loaded from
// another node than the page.
import { writeFileSync } from "node:fs";
import { build } from "vite";

for (let version = 1; version <= Number(process.argv[2]); version++) {
  writeFileSync("style.css", `body { position: relative; z-index: ${version} }`);
  await build({
    logLevel: "error",
    base: `http://${version % 2 ? "iad" : "nrt"}.cdn.example/`,
    define: { VERSION: version },
    build: { outDir: `dist/${version}` },
  });
}
