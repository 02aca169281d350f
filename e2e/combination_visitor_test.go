package e2e

// The visitors of the combination test.

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

const officeNetwork, guestNetwork = "127.0.1.", "127.0.2."

// proxyAddress is the address of the last visitor, which the nodes trust as a proxy. It sends only
// probes.
const proxyAddress = guestNetwork + "108"

var comboProtocols = []string{"h1", "h1s", "h2", "h3"}

// comboVisitor is recognised by a marker and by a loopback address.
type comboVisitor struct {
	marker, address string
	rights          rights
	clients         []*client // for each node and protocol
}

func newComboVisitors(t *testing.T, nodes []*clusterNode) (all []*comboVisitor) {
	for i, r := range []rights{allRights, allRights, 0, 0, allRights &^ passwordRight, allRights &^ signatureRight, allRights &^ loginRight, allRights &^ addressRight, 0} {
		v := &comboVisitor{marker: fmt.Sprintf("visitor-%c", 'a'+i), address: fmt.Sprint(guestNetwork, 100+i), rights: r}
		if r.include(addressRight) {
			v.address = fmt.Sprint(officeNetwork, 100+i)
		}
		for _, n := range nodes {
			for _, protocol := range comboProtocols {
				c := newClientFrom(t, n.node, protocol, net.ParseIP(v.address))
				c.name += " to " + n.name
				v.clients = append(v.clients, c)
			}
		}
		all = append(all, v)
	}
	return all
}

// newClientFrom returns a client with this source address.
func newClientFrom(t *testing.T, n *node, protocol string, source net.IP) *client {
	c := newClient(t, n, protocol)
	switch transport := c.Transport.(type) {
	case *http.Transport:
		transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}).DialContext
	case *http3.Transport:
		socket := &quic.Transport{Conn: must(net.ListenUDP("udp", &net.UDPAddr{IP: source}))}
		t.Cleanup(func() { socket.Close(); socket.Conn.Close() })
		transport.Dial = func(ctx context.Context, address string, tlsConfig *tls.Config, config *quic.Config) (*quic.Conn, error) {
			config = config.Clone()
			config.HandshakeIdleTimeout = waitTimeout
			return socket.Dial(ctx, must(net.ResolveUDPAddr("udp", address)), tlsConfig, config)
		}
	}
	return c
}

// comboVisit is one request of a visitor.
type comboVisit struct {
	comboRequest
	*comboScenario              // a copy, taken when the request was created
	id                   string // sent as User-Agent, which is forwarded even to buckets
	visitor              *comboVisitor
	client               *client
	requiredRights       rights
	mayFail              bool         // the path may be refused or not found
	mustBeRefused        bool         // the request must be refused, whatever the visitor's rights
	mustBePrivate        bool         // the response must forbid sharing
	beforeOriginResponse func()       // called by the origin before it responds
	afterHeader          func()       // called by the visitor before it reads the body; may be nil
	isInFlood            bool         // so the request may get 503
	cancelsEarly         bool         // cancels the request while the origin works on it
	bodyWithoutLength    bool         // sends the body without a length
	token                string       // the folder token that precedes the path
	unsignedTarget       string       // the target without a signature
	priorPurges          []comboPurge // completed before the request was sent

	dictionary *comboDocument // the dictionary that the request offers, or nil

	originRequestCount atomic.Int64 // times that it reached its resource on the origin
	sentCookieless     atomic.Bool  // the origin got it without cookies; see lacksCookies
}

// paddingHeaderCount is the number of extra headers that fill the HPACK and QPACK tables. They must
// reach the origin unchanged.
const paddingHeaderCount = 12

// plainVisit returns a GET for the scenario's URL.
func (s *comboScenario) plainVisit(visitor *comboVisitor, c *client) *comboVisit {
	s.visits++
	v := &comboVisit{comboScenario: new(*s), visitor: visitor, client: c, requiredRights: s.site.requiredRights(s.resource), mayFail: s.pathMayFail, beforeOriginResponse: func() {}}
	v.id = fmt.Sprintf("%s/%05d.%02d", visitor.marker, s.number, s.visits)
	v.comboRequest = comboRequest{method: http.MethodGet, host: s.site.hostname(), header: http.Header{"User-Agent": {v.id}, "Visitor": {visitor.marker}}}
	v.path, v.query, _ = strings.Cut(s.url, "?")
	return v
}

// newVisit returns a random request for the scenario's URL.
func (s *comboScenario) newVisit(visitor *comboVisitor) *comboVisit {
	d := s.dice
	v := s.plainVisit(visitor, oneOf(d, visitor.clients...))
	v.beforeOriginResponse = func() { <-time.After(originDelay) }
	for i := range paddingHeaderCount {
		v.header.Set(fmt.Sprint("Padding-", i), v.id)
	}
	if d.withPercentChance(50) {
		cookie := oneOf(d, "session=$", "session=$", "theme=$", "theme=dark; session=$", "session=; session=$", "session=$; session=", "session =$")
		v.header.Set("Cookie", strings.ReplaceAll(cookie, "$", visitor.marker))
	}
	if d.withPercentChance(10) {
		v.addQuery("utm_source=" + visitor.marker)
	}
	if s.resource.prepareRequest != nil {
		s.resource.prepareRequest(d, v)
	}
	v.addAffinityCookie()
	v.addTicket()
	switch get := v.method == http.MethodGet; {
	case get && d.withPercentChance(5):
		v.method = http.MethodHead
	case get && !s.pathMayFail && d.withPercentChance(10):
		v.header.Set("Range", oneOf(d, slices.Sorted(maps.Keys(comboRanges))...))
	case d.withPercentChance(50):
		v.header.Set("Accept-Encoding", oneOf(d, "gzip", "zstd", "br", "gzip, br, zstd"))
	}
	if v.dictionary != nil {
		v.header.Add("Accept-Encoding", "dcz")
	}
	v.unsignedTarget, v.cancelsEarly = v.target(), !s.pathMayFail && d.withPercentChance(3)
	v.addCredentials(oneOf(d, "", "", visitor.marker))
	if s.site.hasFeature(folderTokens) && visitor.rights.include(signatureRight) && d.withPercentChance(30) {
		v.addFolderToken(comboSecret) // even if the path needs none
	}
	return v
}

// addCredentials adds the credentials that the request needs. A visitor that lacks one sends guess
// instead, unless it is empty.
func (v *comboVisit) addCredentials(guess string) {
	for _, right := range []rights{passwordRight, loginRight, signatureRight} {
		secret := comboSecret
		if !v.visitor.rights.include(right) {
			secret = guess
		}
		switch {
		case secret == "" || !v.requiredRights.include(right):
		case right == passwordRight:
			v.header.Set("Authorization", basicCredentials("member", secret))
		case right == loginRight:
			v.header.Set("X-Login", secret)
		case v.site.hasFeature(folderTokens):
			v.addFolderToken(secret)
		default:
			v.addQuery("expires=" + futureExpiry + "&sig=" + v.site.sign(secret, futureExpiry+" "+v.host+v.target()))
		}
	}
}

const futureExpiry, pastExpiry = "4000000000", "1000000000" // expiry times of links

func basicCredentials(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func linkSignature(secret, text string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	io.WriteString(mac, text)
	return fmt.Sprintf("%x", mac.Sum(nil))
}

// run sends the request and passes the response to the oracle.
func (v *comboVisit) run() *comboResponse {
	oracle := v.site.round.oracle
	oracle.recordVisit(v)
	got := v.send()
	oracle.checkResponse(v, got)
	return got
}

// comboResponse holds everything that a visitor received.
type comboResponse struct {
	http.Response                // empty if no header arrived
	interimHeaders []http.Header // of 1xx responses
	body           string        // decoded
	abortErr       error
	decodeErr      error
}

func (v *comboVisit) send() *comboResponse {
	got := new(comboResponse)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	trace := new(httptrace.ClientTrace)
	if v.cancelsEarly {
		trace.WroteRequest = func(httptrace.WroteRequestInfo) { time.AfterFunc(originDelay/2, cancel) }
	} else {
		trace.Got1xxResponse = func(_ int, h textproto.MIMEHeader) error {
			got.interimHeaders = append(got.interimHeaders, http.Header(h).Clone())
			return nil
		}
	}
	ctx = httptrace.WithClientTrace(ctx, trace)
	req := must(http.NewRequestWithContext(ctx, v.method, v.client.baseURL, strings.NewReader(v.body)))
	req.Host, req.Header, req.URL.Opaque = v.host, v.header.Clone(), v.token+v.target()
	if v.bodyWithoutLength {
		req.ContentLength = -1
	}
	if strings.HasPrefix(v.token+v.path, "//") { // otherwise parsed as an authority
		req.URL.Opaque = "//" + req.Host + v.target()
	}
	a, err := v.client.tryDoWithPause(req, v.afterHeader)
	if got.abortErr = err; a.Response != nil {
		got.Response = *a.Response
		got.body, got.decodeErr = v.decode(a.Header.Get("Content-Encoding"), a.body)
		// A precompressed file that is requested by its own name has no Content-Encoding.
		if v.mayFail && strings.HasPrefix(got.body, "\x1f\x8b") {
			got.body, got.decodeErr = decodeContent("gzip", got.body)
		}
	}
	return got
}

// decodeContent returns as much of a body as can be decoded.
func decodeContent(coding, body string) (_ string, err error) {
	var r io.Reader = bytes.NewBufferString(body)
	switch {
	case coding == "" || body == "":
		return body, nil
	case coding == "gzip":
		r, err = gzip.NewReader(r)
	case coding == "br":
		r = brotli.NewReader(r)
	case coding == "zstd":
		r, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	default:
		err = fmt.Errorf("unknown coding %q", coding)
	}
	if err != nil {
		return body, err
	}
	decoded, err := io.ReadAll(r)
	return string(decoded), err
}
