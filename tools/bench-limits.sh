#!/usr/bin/env bash
# bench-limits.sh GO OLD: prints the figures of the endurance tests that depend on the machine's speed, for the
# commit OLD and for this checkout. An empty OLD is the newest commit in the table of releases.
set -euo pipefail
go=$("$1" env GOROOT)/bin/go
old=${2:-$(tools/previous-release.sh)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export GOTOOLCHAIN=local EDGE_SOAK=1m

git archive "$old" | tar -x -C "$work"
"$go" -C "$work" build -buildvcs=false -o edge ./cmd/edge

# figures SIDE PATTERN COMMAND... runs a test, and prints its log lines that match.
figures() {
	local side=$1 pattern=$2
	shift 2
	"$@" >"$work/log" 2>&1 || echo "$side: the test failed"
	grep -E "$pattern|SKIPPED" "$work/log" | sed -E "s/^( *[a-z_]+\.go:[0-9]+:)* */$side: /" || echo "$side: no figure"
}

# compare AIM PACKAGE TEST PATTERN prints the figures of one test for both sides.
compare() {
	local test=(test -count=1 -timeout 60m -v -run "^$3\$" "$2")
	printf '\n%s. Aim: %s\n' "$3" "$1"
	if [ "$2" = ./e2e ]; then
		figures old "$4" env EDGE_BIN="$work/edge" "$go" "${test[@]}"
	else
		figures old "$4" "$go" -C "$work" "${test[@]}"
	fi
	figures new "$4" "$go" "${test[@]}"
}

compare 'under 0.5 s of CPU' ./cache/store TestSoakMillionSurvivors 'in a sweep'
compare '99 % answered during a flood' ./dnsgeo TestSoakDNS 'legitimate:'
compare 'no request waits for 1 s' ./e2e TestRestartsUnderLoad 'the longest request'
compare '990 purges a second' ./e2e TestSoakPurgeStorm 'ms of CPU a purge'
compare 'the disk is busy for about 2 %' ./e2e TestSoakSweepOfLargeDisk 'in all, busy'
compare 'the disk is busy for about 2 %' ./e2e TestSoakSweepOfSmallDisk 'in all, busy'
