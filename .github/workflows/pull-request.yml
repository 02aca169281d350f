name: Pull request

on: pull_request

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # make test installs Debian packages, as root. The container is unprivileged, so the tests that
    # need namespaces skip. --init reaps the processes that restart tests leave without a parent.
    container:
      image: golang:1.27-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build the previous release from the history
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # The checkout belongs to the runner's user, not to root.
      - run: git config --global --add safe.directory '*'
      - run: make test check check-js unit
