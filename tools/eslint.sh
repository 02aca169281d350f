#!/usr/bin/env bash
# eslint.sh: lints the JavaScript files, and checks the types of the dashboard against admin/openapi.json.
# Each version of tools/eslint is installed once, in the user's cache directory, because some npm packages have
# Go files that the other checks would find.
set -euo pipefail
cd "$(dirname "$0")/.."
required=$(sed -n 's/.*"node": ">=\([0-9]*\)".*/\1/p' tools/eslint/package.json)
if ! command -v node >/dev/null 2>&1 || ! command -v npm >/dev/null 2>&1; then
	echo "SKIPPED: JavaScript files (no Node.js $required with npm; see https://nodejs.org/en/download)"
	exit 0
fi
found=$(node -p 'process.versions.node')
if ((${found%%.*} < required)); then
	echo "The check of JavaScript needs Node.js $required or later, but $(command -v node) is $found." >&2
	echo "Install it from https://nodejs.org/en/download, and put it first in PATH." >&2
	exit 1
fi

installed=${XDG_CACHE_HOME:-$HOME/.cache}/edge-eslint/$(cat tools/eslint/* | sha256sum | cut -c1-16)
if [[ ! -e $installed/complete ]]; then
	mkdir -p "$installed"
	cp tools/eslint/* "$installed"
	(cd "$installed" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error && touch complete)
fi
"$installed/node_modules/.bin/eslint" --config "$installed/config.js" .

check_types() {
	"$installed/node_modules/.bin/tsc" --allowJs --checkJs --strict --noEmit --skipLibCheck \
		--target esnext --module preserve --typeRoots "$installed/node_modules/@types" "$@"
}
generated=$(mktemp -d)
trap 'rm -rf "$generated"' EXIT
node tools/eslint/api-types.js admin/openapi.json >"$generated/api.d.ts"
check_types "$generated/api.d.ts" admin/page/*.js
check_types --types node tools/eslint/api-types.js
