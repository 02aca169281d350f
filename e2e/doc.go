// Package e2e contains the end-to-end tests. They build the real binaries and exercise them
// with curl, a browser, an HTTP/3 client, kills and restarts. Each test starts an origin and
// edge on loopback, with its own ports and data directory.
//
// A test calls t.Parallel if it mostly waits, changes no global state and tolerates a busy
// machine. Tests that measure time or generate load run one at a time.
//
// EDGE_FULL=1 adds the slow tests, and EDGE_SOAK=DURATION also those for a release.
// EDGE_BIN names another edge to test.
package e2e
