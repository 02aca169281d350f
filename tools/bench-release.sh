#!/usr/bin/env bash
# bench-release.sh GO OLD NEW [FLAG...]: compares the CPU time of two builds of edge. OLD and NEW are each a program
# or a commit. An empty OLD is the newest commit in the table of releases. The flags are those of ./bench.
set -euo pipefail
go=$("$1" env GOROOT)/bin/go
old=$2
new=$3
shift 3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# provide SIDE SOURCE writes the program $work/SIDE. Both sides get the same Go, whatever their go.mod names.
provide() {
	if [ -f "$2" ]; then
		cp "$2" "$work/$1"
	elif git cat-file -e "$2^{commit}" 2>/dev/null; then
		mkdir "$work/$1-source"
		git archive "$2" | tar -x -C "$work/$1-source"
		GOTOOLCHAIN=local "$go" -C "$work/$1-source" build -buildvcs=false \
			-ldflags "-s -w -X main.version=$2" -o "$work/$1" ./cmd/edge
	else
		echo "the $1 side, '$2', is neither a program nor a commit of this clone" >&2
		exit 2
	fi
	echo "$1: $("$work/$1" version)"
}

if [ -z "$old" ]; then
	old=$(tools/previous-release.sh)
fi
provide old "$old"
provide new "$new"
"$go" run ./bench -old "$work/old" -edge "$work/new" -origin bin/origin -rounds 11 -duration 1s -warmup 500ms "$@"
