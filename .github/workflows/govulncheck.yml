name: Vulnerabilities

on:
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # weekly, because advisories also appear while nothing changes

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: golang:1.26-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      # Scan with the release that go.mod makes users download. If it has advisories, raise the toolchain line.
      - run: GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod) go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...
