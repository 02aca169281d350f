package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/miekg/dns"

	"edgecdn/admin"
)

const pageDNSZones = `zones: [{name: cdn.example, name_servers: [ns1.example.net], dynamic: [{name: www}, {name: zone-eu, sites: [fra]}]}]`

const pageDNSStandalone = `data: {data}
admin: {listen: "{admin}"}
dns:
  listen: ["{http}"]
  ` + pageDNSZones + `
  probe: {kind: "off"}
  response_limits: {"off": true, slip: 5} # causes a warning
  nodes:
    - {name: fra-1, site: fra, place: "50.1,8.7", addresses: [192.0.2.1]}
    - {name: iad-1, site: iad, place: "39.0,-77.5", addresses: [192.0.2.2]}
    - {name: sjc-1, site: sjc, place: "37.3,-121.9", addresses: [192.0.2.3]}
    - {name: gru-1, site: gru, place: "-23.5,-46.6", addresses: [192.0.2.4]}
    - {name: jnb-1, site: jnb, place: "-26.2,28.0", addresses: [192.0.2.5]}
    - {name: bom-1, site: bom, place: "19.1,72.9", addresses: [192.0.2.6]}
    - {name: sin-1, site: sin, place: "1.3,103.9", addresses: [192.0.2.7]}
    - {name: nrt-1, site: nrt, place: "35.7,139.7", addresses: [192.0.2.8]}
    - {name: syd-1, site: syd, place: "-33.9,151.2", addresses: [192.0.2.9], out: true}
`

const pageDNSClustered = `node: %s-1
data: "{data}"
admin: {listen: "{admin}"}
server: {http: ["{http}"]}
cluster: {listen: "%s", seeds: ["%s"], secrets: [only-for-this-test-0123456789], site: %[1]s, %[4]s}
dns: {listen: ["{https}"], leave: {cold: false}, ` + pageDNSZones + `}
origins: {web: {url: "http://127.0.0.1:1"}}
hosts: [{names: [www.example.com], origin: web}]
`

// Networks that the built-in table places in Germany and Japan. Nothing is sent to them.
const germanNetwork, japaneseNetwork = "194.25.0.0", "133.69.10.0"

func queryFromSubnet(t *testing.T, server, network string) {
	t.Helper()
	m := new(dns.Msg).SetQuestion("www.cdn.example.", dns.TypeA).SetEdns0(1232, false)
	m.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: net.ParseIP(network)}}
	if response, _, err := (&dns.Client{Net: "tcp", Timeout: waitTimeout}).Exchange(m, server); err != nil || len(response.Answer) == 0 {
		t.Fatalf("%v %v", err, response)
	}
}

func openDNSPage(t *testing.T, nodes ...*node) *pageTab {
	p := openPage(t, startChromium(t, 10*waitTimeout), &viewCluster{nodes: nodes})
	token, err := os.ReadFile(filepath.Join(nodes[0].dataDir, admin.TokenFile))
	p.must(nil, err)
	p.signIn(strings.TrimSpace(string(token)))
	return p
}

func (p *pageTab) reportErrors() {
	if errors := p.errors.String(); errors != "" || p.t.Failed() {
		p.t.Errorf("%s\nthe page shows:\n%s", errors, p.eval("text('body')"))
	}
}

// awaitColour waits until a country's dot on the map has the colour of pop and of no other PoP.
func (p *pageTab) awaitColour(country, pop string) {
	p.t.Helper()
	p.await(fmt.Sprintf(`(() => {
		const dot = visible('#world circle').find((e) => e.textContent.startsWith(%q + ':'));
		return dot && visible('#world rect').filter((e) => getComputedStyle(e).fill === getComputedStyle(dot).fill).map((e) => e.textContent).join() === %q;
	})()`, country, pop))
}

func (p *pageTab) explainClient(address string) {
	p.eval(fmt.Sprintf("$('[name=address]').value = %q", address))
	p.focusAndPressEnter("[name=address]")
}

func TestPageForStandaloneDNS(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	n, file := newNode(t), filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(pageDNSStandalone))
	n.args = []string{"dns", "--config", file}
	n.start(t)
	p := openDNSPage(t, n)
	defer p.reportErrors()
	for country, pop := range map[string]string{"Russia": "fra", "Nigeria": "fra", "Kenya": "jnb", "India": "bom", "Japan": "nrt", "Australia": "sin"} {
		p.awaitColour(country, pop)
	}
	p.await("visible('nav a').length === 1 && !text('#notice') && !text('#live')")
	for _, network := range []string{germanNetwork, germanNetwork, germanNetwork, japaneseNetwork} {
		queryFromSubnet(t, n.http, network)
	}
	p.awaitText("#dns-sites", `fra\savailable\s\d+\s3\s75.0 %[^]*nrt\savailable\s\d+\s1\s25.0 %[^]*syd\sunavailable\s0\s[^]*add a city database`)
	p.awaitText("#countries", `jnb\n.*South Africa`)

	p.focusAndPressEnter("#warning-count")
	p.awaitText("#config-warnings", `^1 warning about the configuration\s+\S+ dns.response_limits.slip: [^(]+$`)

	p.explainClient("<img/src=x>")
	p.awaitText("#notice", `"<img/src=x>" is not a valid address`)
	p.await("$('#locate [name=address]').ariaInvalid === 'true'")
	p.explainClient(" 213.87.0.1 ")
	p.awaitText("#location", `RU, Europe[^]*A 192\.0\.2\.1\n[^]*site fra: number 1: \d+ km via Moscow`)
	for _, width := range []int64{390, 720, 1440} {
		p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(width, 900)))
		p.await(fmt.Sprintf("innerWidth === %d && visible('html, .scroll').every((e) => e.scrollWidth <= e.clientWidth) && contrast() >= 4.5", width))
	}

	p.eval("$('#dns-names').value = 'zone-eu.cdn.example.', $('#dns-names').dispatchEvent(new Event('change'))")
	p.awaitColour("Japan", "fra")
	p.awaitText("#location", "zone-eu.cdn.example")
	n.kill()
	p.awaitText("#offline", "No data arrives from the node")
}

func TestPageForClusteredDNS(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	seed := freeAddress(t)
	fra, _ := startConfigured(t, fmt.Sprintf(pageDNSClustered, "fra", seed, seed, "public: [192.0.2.1], place: {lat: 50.1, lon: 8.7}"))
	nrt, _ := startConfigured(t, fmt.Sprintf(pageDNSClustered, "nrt", freeAddress(t), seed, "public: [10.0.0.2], place: {lon: 139.7}"))
	p := openDNSPage(t, fra, nrt)
	defer p.reportErrors()
	p.focusAndPressEnter("nav [href='#dns']")
	p.awaitColour("Japan", "nrt")
	p.awaitText("#problems", "private address 10.0.0.2 of node nrt-1")
	p.awaitText("#problems", "nrt-1 has no cluster.place.lat")
	for _, n := range p.nodes {
		eventually(t, "both PoPs are available", func() bool {
			out := edge(t, "locate", "--countries", "--data", n.dataDir)
			return strings.Contains(out, " nrt ") && strings.Contains(out, " fra ")
		})
		queryFromSubnet(t, n.https, japaneseNetwork)
	}
	p.awaitText("#dns-sites", `nrt\savailable\s\d+\s2\s100 %`)
	p.explainClient(japaneseNetwork)
	p.awaitText("#location", `JP, Asia[^]*A 10\.0\.0\.2`)
	edge(t, "nodes", "out", "nrt-1", "--data", fra.dataDir)
	p.awaitColour("Japan", "fra")
	p.awaitText("#location", `A 192\.0\.2\.1`)

	p.openScreen("nodes")
	p.eval("window.asked = '', window.confirm = (question) => { asked = question; return true; }")
	p.focusAndPressEnter("[data-action=takeOut][value=fra-1]")
	p.await("asked.includes('No running node remains in DNS')")
	p.awaitText("#node-list", "out of DNS[^]*out of DNS")
}
