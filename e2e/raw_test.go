package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// rawConn is a TCP connection for sending and reading raw bytes.
type rawConn struct {
	net.Conn
	in *bufio.Reader
}

// dialRaw opens a connection that is closed when the test ends.
func dialRaw(t *testing.T, address string) *rawConn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(waitTimeout))
	return &rawConn{conn, bufio.NewReader(conn)}
}

func (c *rawConn) send(t *testing.T, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

// readLine returns the next line without its line ending.
func (c *rawConn) readLine(t *testing.T) string {
	t.Helper()
	line, err := c.in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimRight(line, "\r\n")
}

// readAll reads until the node closes the connection.
func (c *rawConn) readAll(t *testing.T) string {
	t.Helper()
	text, err := io.ReadAll(c.in)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// dialTLS connects to the node's HTTPS port and offers one ALPN protocol.
func dialTLS(ctx context.Context, n *node, config *tls.Config, protocol string) (net.Conn, error) {
	config = config.Clone()
	config.NextProtos = []string{protocol}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", n.https)
}

// metricSum returns the sum of a metric's samples that have all the given labels, each written as
// name="value".
func metricSum(t *testing.T, n *node, name string, labels ...string) float64 {
	t.Helper()
	return metricSumIn(t, n.metrics(t), name, labels...)
}

// metricSumIn is like metricSum, but reads a metrics page that was already fetched.
func metricSumIn(t *testing.T, metrics, name string, labels ...string) float64 {
	t.Helper()
	sum := 0.0
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(\{[^}]*\})? ([0-9.e+-]+)$`).FindAllStringSubmatch(metrics, -1) {
		has := true
		for _, label := range labels {
			has = has && strings.Contains(m[1], label)
		}
		if !has {
			continue
		}
		v, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += v
	}
	return sum
}
