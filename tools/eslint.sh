#!/usr/bin/env bash
# eslint.sh: checks the JavaScript files. Each version of tools/eslint is installed once, in the user's cache
# directory, because some npm packages have Go files that the other checks would find.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v npm >/dev/null 2>&1 || { echo "SKIPPED: JavaScript files (no npm)"; exit 0; }
installed=${XDG_CACHE_HOME:-$HOME/.cache}/edge-eslint/$(cat tools/eslint/* | sha256sum | cut -c1-16)
if [[ ! -e $installed/complete ]]; then
	mkdir -p "$installed"
	cp tools/eslint/* "$installed"
	(cd "$installed" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error && touch complete)
fi
exec "$installed/node_modules/.bin/eslint" --config "$installed/config.js" .
