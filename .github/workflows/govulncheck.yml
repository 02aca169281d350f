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
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
