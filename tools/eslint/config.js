import js from "@eslint/js";
import globals from "globals";

// Files that are older than this check are exempt.
const old = [
  "cmd/origin/script/pages/app.js",
  "e2e/testdata/npm/apis/{grpcweb,subscribe,yoga}.js",
  "e2e/testdata/npm/socketio/{clients,server}.js",
  "e2e/testdata/npm/vite/{build,lazy,main,page,update}.js",
  "e2e/testdata/npm/ws/echo.mjs",
  "e2e/testdata/page-probe.js",
];

export default [
  { ignores: [...old, "bin", "data", "dist", "bench/out"] },
  js.configs.recommended,
  { languageOptions: { globals: globals.browser } },
  { ignores: ["admin/page/**"], languageOptions: { globals: globals.node } },
  {
    files: ["admin/page/*.js"],
    rules: { eqeqeq: "error", "prefer-const": "error", "max-lines-per-function": ["error", 70] },
  },
  {
    files: ["e2e/testdata/npm/nextjs/**/*.js"],
    languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
    rules: { "no-unused-vars": ["error", { varsIgnorePattern: "^[A-Z]" }] }, // eslint does not see components in JSX
  },
];
