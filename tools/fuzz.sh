#!/usr/bin/env bash
# fuzz.sh GO TIME [PACKAGE]: runs every fuzz target of the package, or of the module, for TIME, one by one.
set -euo pipefail
go=${1:-go} time=${2:-10s} ran=0 status=0
log=$(mktemp)
trap 'rm -f "$log"' EXIT
fuzz() { "$go" test -run '^$' -fuzz "^$target\$" -fuzztime "$time" "$package" | tee "$log"; }
for package in $("$go" list "${3:-./...}"); do
	dir=$("$go" list -f '{{.Dir}}' "$package")
	for target in $(grep -hoE '^func Fuzz[A-Za-z0-9_]*' "$dir"/*_test.go 2>/dev/null | awk '{ print $2 }' | sort -u); do
		echo "== $package $target"
		# Go sometimes reports the end of -fuzztime as a failure, without an input. That run is repeated.
		fuzz || { grep -qx '    context deadline exceeded' "$log" && ! grep -q 'Failing input' "$log" && fuzz; } || status=1
		ran=$((ran + 1))
	done
done
echo "fuzz: $ran targets ran for $time each"
exit "$status"
