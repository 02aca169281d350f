package e2e

// Probes for each access check. An authorised member gets the response cached, and then requests follow
// whose credentials are each wrong in one way.

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"
)

var accessTopics = []comboTopic{
	{"checks", onApplication, probeChecks},
	{"nested", onApplication, probeNesting},
	{"passwords", onApplication, probePasswords},
	{"links", onApplication, probeSignedLinks},
	{"cloudfront", onApplication, probeCloudFront},
	{"login", onApplication, probeLogin},
	{"clients", onApplication, probeClients},
	{"certificates", onApplication, probeCertificates},
	{"other-certificates", onApplication, probeCertificates},
	{"files", onDirectory, probeFileNames},
	{"site-rules", onPublished, probeSiteRules},
}

// addLogin sets up a login service as the site's $ask, and returns the access settings that use it.
func (s *comboSite) addLogin(d dice, copied string) string {
	origin := s.name + "-web"
	if s.backend != onApplication {
		origin = s.addOrigin("login", s.startServer(d, serveLogin))
	}
	s.ask = fmt.Sprintf(`{origin: %s, path: /verify, copy: [%s]}`, origin, copied)
	return "access: {ask: " + s.ask + "}"
}

// checkNamed returns the settings of one of comboChecks.
func (s *comboSite) checkNamed(name string) string {
	for _, check := range comboChecks {
		if check.name == name {
			return strings.ReplaceAll(check.settings, "$ask", s.ask)
		}
	}
	panic("no check " + name)
}

// visitorsLacking returns, for each right in needs, a visitor that lacks it.
func visitorsLacking(needs rights) (all []comboProbe) {
	for i, p := range []comboProbe{lacksPassword, lacksSignature, lacksLogin, lacksAddress, guestC, memberB} {
		if needs.include(1 << i) {
			all = append(all, p)
		}
	}
	return all
}

// protectEachWay protects a folder with each check, by a route and by a rule, and calls serve for it.
func (s *comboSite) protectEachWay(serve func(folder string, needs rights)) {
	for i, check := range comboChecks {
		for _, byRule := range []bool{false, true} {
			if folder := fmt.Sprintf("/team%d%t", i, byRule); byRule || !check.ruleOnly {
				s.configurePath(byRule, folder+"/*", s.checkNamed(check.name))
				serve(folder, check.needs)
			}
		}
	}
}

func probeChecks(d dice, s *comboSite) {
	s.addLogin(d, "")
	s.readPath = pathReaders[1].read
	s.addAliasPrefix(d.percent(50), "/en", "strip_prefix: /en")
	s.protectEachWay(func(folder string, needs rights) {
		path := folder + "/plan.css"
		probes := []comboProbe{memberA, memberA}
		for _, p := range visitorsLacking(needs) {
			probes = append(probes, p, p.method("HEAD", ""), p.method("POST", "a"), p.method("OPTIONS", ""), p.with("Range", "bytes=0-299"), p.with("If-None-Match", "*"),
				p.path(strings.ToUpper(path)).mayFail(), p.path("/en"+path).mayFail(), p.path(folder+"%2fplan.css").mayFail())
		}
		s.serve(comboResource{path: path, needs: needs, script: inOrder(probes...)})
	})
	// npm requests a scoped package with an escaped slash.
	for i, scope := range []string{"/@acme", "/@corp"} {
		s.configurePath(i == 0, scope+"/*", s.checkNamed("users"))
		s.serve(comboResource{path: scope + "/ui", needs: byPassword, script: inOrder(
			memberA.path(scope+"%2fui"), lacksPassword.path(scope+"%2fui"), lacksPassword.path(scope+"%2Fui"), lacksPassword.path("/%40"+scope[2:]+"%2fui"))})
	}
}

// probeNesting covers the checks that routes and rules inherit from the host and from each other.
func probeNesting(d dice, s *comboSite) {
	const harmless = `response: {set: {X-Robots-Tag: none}}`
	s.addLogin(d, "")
	s.readPath = pathReaders[1].read
	s.host.add(`access: {users: %s, signed: {secrets: [%s]}, ask: %s, allow: [%s0/24, %s108], deny: [%[5]s108]}, methods: [GET]`,
		comboUsers(), comboSecret, s.ask, officeNetwork, guestNetwork)
	s.configurePath(false, "/route/*", harmless)
	s.configurePath(true, "/rule/*", harmless)
	s.configurePath(false, "/limited/*", `access: {rates: [{requests: 1000}]}`)
	s.configurePath(true, "/throttled/*", `access: {rates: [{requests: 1000}]}`)
	s.configurePath(true, "/password/*", s.checkNamed("users"))
	s.configurePath(false, "/open/*", `access: {public: true}`)
	s.configurePath(false, "/open/inner/*", harmless)
	s.host.add(`rules: [{when: {path: [/office/*], clients: [%s100], headers: [X-Beta], not: {cookies: [a]}}, access: {public: true}}]`, officeNetwork)
	const all = inheritedRights | byAddress
	for _, folder := range []string{"", "/route", "/rule", "/limited", "/throttled", "/password", "/open/inner", "/opened", "/office"} {
		probes := []comboProbe{memberA, memberA.method("POST", "a").refused(), lacksPassword.with("X-Beta", "1")}
		denied := trustedProxy.edit(func(v *comboVisit) { // has all credentials, and an address in both lists
			impostor := *v.visitor
			impostor.rights, v.visitor, v.refused = allRights, &impostor, true
		})
		s.serve(comboResource{path: folder + "/plan", needs: all, script: inOrder(append(append(probes, visitorsLacking(all)...), denied)...)})
	}
	s.serve(comboResource{path: "/open/logo", needs: byAddress, script: inOrder(memberA, lacksPassword, lacksAddress)})
}

func usersWith(name, password string) string {
	sum := sha1.Sum([]byte(password))
	return fmt.Sprintf(`%s: "{SHA}%s"`, name, base64.StdEncoding.EncodeToString(sum[:]))
}

func probePasswords(d dice, s *comboSite) {
	s.readPath = pathReaders[1].read
	as := func(user, password string) comboProbe {
		return lacksPassword.with("Authorization", basicCredentials(user, password))
	}
	file := strings.NewReplacer(`: "`, ":", `"`, "").Replace(usersWith("member", comboSecret) + "\n" + usersWith("second", "second") + "\n" +
		strings.Replace(usersWith("locked", "locked"), "{SHA}", "!{SHA}", 1) + "\nplain:plain\n")
	s.configurePath(d.percent(50), "/team/*", fmt.Sprintf(`access: {users_file: %q}`, filepath.Join(siteDir(s.round.t, "users", file), "users")))
	s.configurePath(false, "/shop/*", `access: {users: {`+usersWith("member", "customer")+`}}`)
	s.configurePath(d.percent(50), "/shop/admin/*", s.checkNamed("users"))
	s.configurePath(false, "/nobody/*", fmt.Sprintf(`access: {users_file: %q}`, filepath.Join(siteDir(s.round.t, "users", ""), "users")))
	customer := as("member", "customer")
	wrong := []comboProbe{as("member", ""), as("member", "wrong"), as("member", "wrong"), as("member", comboSecret[:8]), as("member", comboSecret+"0"), as("", ""),
		as("nobody", comboSecret), as("second", comboSecret), as("member", "second"), as("membe", "r"+comboSecret), as("locked", "locked"), as("plain", "plain"), customer,
		lacksPassword.with("Authorization", "Basic"), lacksPassword.with("Authorization", "Basic !"), lacksPassword.with("Authorization", "Bearer "+comboSecret)}
	s.serve(comboResource{path: "/team/plan", needs: byPassword, reads: readsHeader("Authorization"), expects: always(""),
		script: inOrder(append([]comboProbe{memberA, memberA.method("POST", "a"), memberA}, wrong...)...)},
		comboResource{path: "/nobody/plan", needs: byPassword | unobtainable, script: inOrder(memberA, guestC)},
		comboResource{path: "/logo", reads: readsHeader("Authorization"), expects: always(""), script: func(s *comboScenario) {
			s.send(memberA.path("/team/missing").with("Authorization", basicCredentials("member", comboSecret)).mayFail())
			s.send(memberA.with("Authorization", basicCredentials("member", comboSecret)))
		}},
		comboResource{path: "/shop/admin/orders", needs: byPassword, script: inOrder(memberA, customer.path("/shop/missing").mayFail(), customer, customer.path("/shop/Admin/orders"))})
}

// probeSignedLinks sends a valid link, and then links that differ from it in one part.
func probeSignedLinks(d dice, s *comboSite) {
	name := s.hostname()
	s.host.add(`names: [www.%s]`, name)
	link := func(expires, text string) comboProbe {
		return guestC.query("expires=" + expires + "&sig=" + linkSignature(comboSecret, text))
	}
	signed := func(path string, valid comboProbe, invalid ...comboProbe) {
		probes := []comboProbe{valid, valid}
		for _, p := range invalid {
			probes = append(probes, p.refused())
		}
		s.serve(comboResource{path: path, reads: readsParameter("sig"), expects: always(""), script: inOrder(probes...)})
	}
	s.configurePath(d.percent(50), "/files/*", s.checkNamed("signed"))
	url := " " + name + "/files/report"
	valid, signature := link(farFuture, farFuture+url), linkSignature(comboSecret, farFuture+url)
	recently := fmt.Sprint(time.Now().Unix() - 2)
	signed("/files/report", valid, link(longAgo, longAgo+url), link(recently, recently+url), link("0", "0"+url), link("", url), link(farFuture, longAgo+url),
		link(farFuture, farFuture+" "+name+"/files/other"), valid.host("www."+name), valid.query("id=1"), link(longAgo, longAgo+url).query("expires="+farFuture),
		guestC.query("expires="+farFuture), guestC.query("expires="+farFuture+"&sig="), guestC.query("expires="+farFuture+"&sig="+signature[:32]),
		guestC.query("expires="+farFuture+"&sig="+signature[:62]+"zz"), guestC.query("expires="+farFuture+"&sig="+linkSignature("", farFuture+url)))

	s.configurePath(d.percent(50), "/bound/*", `access: {signed: {secrets: [old, `+comboSecret+`], text: "{expires} {method} {client} {path} {query.id}"}}`)
	text := farFuture + " GET " + guestNetwork + "102 /bound/report 1"
	valid = link(farFuture, text).query("id=1")
	stolen := valid
	stolen.visitor = lacksSignature.visitor
	signed("/bound/report", valid, stolen, valid.method("POST", "a"), valid.query("id=2"), link(farFuture, text).query("id=2"),
		link(farFuture, strings.Replace(text, "report", "other", 1)).query("id=1"))

	s.readPath = pathReaders[1].read
	s.configurePath(true, "/files/secret/*", `access: {signed: {secrets: [another-secret]}}`)
	s.serve(comboResource{path: "/files/secret/report", needs: bySignature | unobtainable, script: inOrder(memberA, memberA.path("/files/Secret/report"))})
}

func probeCloudFront(_ dice, s *comboSite) {
	key := must(rsa.GenerateKey(rand.Reader, 1024))
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(&key.PublicKey))})
	s.host.add(`access: {signed: {cloudfront_keys: {K1: %q}}}`, filepath.Join(siteDir(s.round.t, "key", string(public)), "key"))
	encode := func(b []byte) string {
		return strings.NewReplacer("+", "-", "=", "_", "/", "~").Replace(base64.StdEncoding.EncodeToString(b))
	}
	policy := func(resource, expires, more string) string {
		return `{"Statement":[{"Resource":"` + resource + `","Condition":{"DateLessThan":{"AWS:EpochTime":` + expires + `}` + more + `}}]}`
	}
	signing := func(policy string) comboProbe {
		sum := sha1.Sum([]byte(policy))
		return guestC.over("h2").query("Key-Pair-Id=K1&Signature=" + encode(must(rsa.SignPKCS1v15(nil, key, crypto.SHA1, sum[:]))))
	}
	custom := func(policy string) comboProbe { return signing(policy).query("Policy=" + encode([]byte(policy))) }
	site := "https://" + s.hostname()
	url := site + "/files/report"
	probes := []comboProbe{signing(policy(url, farFuture, "")).query("Expires=" + farFuture), custom(policy(site+"/files/*", farFuture, ""))}
	for _, p := range []comboProbe{
		signing(policy(url, longAgo, "")).query("Expires=" + longAgo),
		signing(policy(url, longAgo, "")).query("Expires=" + farFuture),
		signing(policy(site+"/other", farFuture, "")).query("Expires=" + farFuture),
		signing(policy(url, longAgo, "")).query("Policy=" + encode([]byte(policy(url, farFuture, "")))),
		guestC.query("Key-Pair-Id=K2&Signature=AAAA&Expires=" + farFuture),
		custom(policy(url, longAgo, "")),
		custom(policy(site+"/other/*", farFuture, "")),
		custom(policy("https://other.test/files/*", farFuture, "")),
		custom(policy(url, farFuture, "")).over("h1"),
		custom(policy(url, farFuture, "")).query("id=1"),
		custom(policy(site+"/other/*", farFuture, "")).path("/other/../files/report"),
		custom(policy(url, farFuture, `,"IpAddress":{"AWS:SourceIp":"`+officeNetwork+`0/24"}`)),
		custom(policy(url, farFuture, `,"DateGreaterThan":{"AWS:EpochTime":3999999999}`)),
	} {
		probes = append(probes, p.refused())
	}
	s.serve(comboResource{path: "/files/report", script: inOrder(probes...)})
}

func probeLogin(d dice, s *comboSite) {
	s.readPath = pathReaders[1].read
	s.configurePath(d.percent(50), "/wiki/*", s.addLogin(d, ""))
	probes := []comboProbe{memberA, lacksLogin.with("X-Login", "wrong")}
	for _, name := range []string{"X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "X_Original_Uri", "X.Forwarded.Uri"} {
		probes = append(probes, lacksLogin.with(name, "/lobby"))
	}
	for _, failure := range []string{"302", "304", "401", "404", "500", "no response"} {
		probes = append(probes, lacksLogin.with(outageHeader, failure))
	}
	s.serve(comboResource{path: "/wiki/page", needs: byLogin, script: inOrder(probes...)})
	s.probe(comboResource{path: "/wiki/renewed", needs: byLogin}, memberA, memberB, memberA, lacksLogin)

	marker := func(v *comboVisit) string { return v.visitor.marker }
	a, b := memberA.with("X-Team", "red"), memberB.with("X-Team", "red")
	s.configurePath(d.percent(50), "/user", s.addLogin(d, "Remote-User"))
	s.probe(comboResource{path: "/user", needs: byLogin, reads: readsVariables([]string{"Remote-User"}), expects: marker}, a, b.withForged("Remote-User"))
	const byGroup = `, cache: {key: {headers: [Remote-Groups]}}`
	s.configurePath(d.percent(50), "/both", s.addLogin(d, "Remote-User, Remote-Groups")+byGroup)
	s.probe(comboResource{path: "/both", needs: byLogin, reads: readsHeader("Remote-User"), expects: marker}, a, b)
	s.configurePath(d.percent(50), "/group", s.addLogin(d, "Remote-Groups")+byGroup)
	s.probe(comboResource{path: "/group", needs: byLogin, reads: readsHeader("Remote-Groups"), expects: func(v *comboVisit) string { return v.header.Get("X-Team") }},
		a, memberB.with("X-Team", "blue").with("Remote-Groups", "red"))
	s.probe(comboResource{path: "/public", reads: readsForged, expects: always("")}, guestC.withForged("Remote-User", "Remote-Groups"), memberA)
	s.host.add(`rules: [{when: {path: [/wiki/admin], headers: [Remote-User]}, access: {public: true}}]`)
	s.serve(comboResource{path: "/wiki/admin", needs: byLogin, script: inOrder(memberA, lacksLogin.with("Remote-User", "admin"))})
}

// probeClients covers the checks that need no credentials: addresses, countries, rates and methods.
func probeClients(d dice, s *comboSite) {
	const office = officeNetwork + "1"
	for _, name := range []string{"allow", "deny"} {
		s.configurePath(d.percent(50), "/"+name, s.checkNamed(name))
		s.serve(comboResource{path: "/" + name, needs: byAddress, script: inOrder(memberA,
			lacksAddress.with("X-Forwarded-For", office), lacksAddress.with("Forwarded", "for="+office), lacksAddress.with("X-Real-Ip", office),
			trustedProxy.with("X-Forwarded-For", office+", "+guestNetwork+"1"), trustedProxy.with("X-Forwarded-For", office, guestNetwork+"1"))})
	}
	for i, settings := range []string{`access: {allow: []}`, `access: {allow: [` + officeNetwork + `99, ` + officeNetwork + `102/31]}`,
		`access: {allow: [` + officeNetwork + `0/24], deny: [` + officeNetwork + `100/31]}`} {
		path := fmt.Sprint("/closed/", i)
		s.configurePath(d.percent(50), path, settings)
		s.serve(comboResource{path: path, needs: unobtainable, script: inOrder(memberA, memberB)})
	}
	s.host.add(`rules: [{when: {path: [/licensed], not: {countries: [DE]}}, respond: {status: 451}}]`)
	s.configurePath(d.percent(50), "/limited", `access: {rates: [{requests: 1000}, {requests: 2, per: 24h}]}`)
	s.configurePath(d.percent(50), "/read-only", `methods: [GET]`)
	s.configurePath(d.percent(50), "/purged", `purge: true, purge_from: [`+officeNetwork+`100], `+s.checkNamed("users"))
	s.serve(comboResource{path: "/licensed", script: inOrder(inGermany, inAmerica.refused(), guestC.refused())},
		comboResource{path: "/limited", script: inOrder(memberA, memberA, memberA.refused(), memberB)},
		comboResource{path: "/read-only", script: inOrder(memberA, memberA.method("POST", "a").refused(), memberA.method("DELETE", "").refused())},
		comboResource{path: "/echo", script: inOrder(memberA.method("TRACE", "").refused())},
		comboResource{path: "/purged", needs: byPassword, script: inOrder(memberA, guestC.method("PURGE", ""), guestC.method("BAN", ""), guestC.method("PURGE", "").with("Authorization", "Bearer wrong"))})
}

// clientCertificate returns a self-signed client certificate, and a file with it for client_ca.
func clientCertificate(t *testing.T) (file string, certificate *tls.Certificate) {
	public, private, err := ed25519.GenerateKey(nil)
	noError(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	template.Subject.CommonName = "staff"
	der := must(x509.CreateCertificate(rand.Reader, template, template, public, private))
	dir := siteDir(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	return filepath.Join(dir, "ca.pem"), &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

// withCertificate sends the request on a new connection with this SNI and, unless it is nil, this
// client certificate.
func (p comboProbe) withCertificate(protocol, name string, certificate *tls.Certificate) comboProbe {
	return p.edit(func(v *comboVisit) {
		round := v.site.round
		config := &tls.Config{ServerName: name, InsecureSkipVerify: true} // the development certificate lacks the name
		if certificate != nil {
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
		}
		v.client = newClientFrom(round.t, round.nodes[v.node].node, protocol, net.ParseIP(v.visitor.address))
		switch transport := v.client.Transport.(type) {
		case *http.Transport:
			transport.TLSClientConfig = config
		case *http3.Transport:
			transport.TLSClientConfig = config
		}
	})
}

// probeCertificates is applied to two sites, each with its own client CA.
func probeCertificates(d dice, s *comboSite) {
	file, own := clientCertificate(s.round.t)
	_, foreign := clientCertificate(s.round.t)
	s.needs, s.certificate = byCertificate, own
	s.host.add(`client_ca: %q`, file)
	s.configurePath(false, "/route", `access: {public: true}`)
	s.configurePath(true, "/rule", `response: {set: {X-Robots-Tag: none}}`)
	script := func(scenario *comboScenario) {
		name, protocol := s.hostname(), oneOf(scenario.dice, "h1s", "h2", "h3")
		scenario.send(memberA.withCertificate(protocol, name, own), guestC.over("h1"), guestC.over(protocol), trustedProxy.over("h1").with("X-Forwarded-Proto", "https"))
		if scenario.resource.path != "/page" {
			return
		}
		for _, protocol := range []string{"h2", "h3"} {
			scenario.send(guestC.withCertificate(protocol, name, nil), guestC.withCertificate(protocol, name, foreign))
		}
		for _, other := range s.round.topics {
			if other != s && other.certificate != nil {
				scenario.send(guestC.withCertificate(protocol, other.hostname(), other.certificate), guestC.withCertificate(protocol, name, other.certificate))
			}
		}
	}
	for _, path := range []string{"/page", "/route", "/rule"} {
		s.serve(comboResource{path: path, script: script})
	}
}

// everySpelling returns a member's request for the path, and then the outsider's request for each
// spelling of it.
func everySpelling(path string, outsider comboProbe) []comboProbe {
	probes := []comboProbe{memberA}
	for _, spell := range pathSpellings {
		probes = append(probes, outsider.path(spell(path)).mayFail())
	}
	return probes
}

// probeFileNames covers the other names of a file: try entries, indexes and precompressed copies.
func probeFileNames(d dice, s *comboSite) {
	s.origin.add(`try: ["{path}", "{path}.html", "{path}/index.html"]`)
	for _, path := range []string{"/report.html", "/docs/index.html"} {
		s.configurePath(d.percent(50), path, s.checkNamed("users"))
		s.serve(comboResource{path: path, needs: byPassword, script: inOrder(everySpelling(path, lacksPassword)...)})
	}
	// The office gets /notes.txt from notes.txt.html, and others must not get that response.
	s.configurePath(true, "/notes.txt.html", s.checkNamed("allow"))
	s.serve(comboResource{path: "/notes.txt.html", needs: byAddress, script: inOrder(memberA.path("/notes.txt").mayFail(), lacksAddress.path("/notes.txt").mayFail())})
}

func probeSiteRules(d dice, s *comboSite) {
	s.configurePath(d.percent(50), "/lobby/*", s.addLogin(d, ""))
	redirects := "/mirror/* /:splat 200!\n/lobby/* /:splat 200\n"
	s.protectEachWay(func(folder string, needs rights) {
		path := folder + "/plan.txt"
		redirects += fmt.Sprintf("/fixed%s %s 200\n", folder, path)
		member := memberA.edit(func(v *comboVisit) { v.private = !strings.HasPrefix(folder, "/team5") }) // a deny list alone does not make it private
		probes := []comboProbe{member}
		for _, other := range []string{"/mirror" + path, "/fixed" + folder} {
			probes = append(probes, memberA.path(other).mayFail(), visitorsLacking(needs)[0].path(other).mayFail())
		}
		s.serve(comboResource{path: path, needs: needs, script: inOrder(append(probes, guestC.path("/lobby"+path).mayFail())...)})
	})
	s.configurePath(true, "/drafts/404.html", s.checkNamed("allow"))
	s.serve(comboResource{path: "/drafts/404.html", needs: byAddress, script: inOrder(memberA.path("/drafts/missing").mayFail(), lacksAddress.path("/drafts/missing").mayFail())})
	for i, path := range []string{"/hidden.html", "/gone/index.html"} {
		redirects += fmt.Sprintf("%s %s %d!\n", path, startPage.path, []int{404, 410}[i])
		s.serve(comboResource{path: path, needs: unobtainable, script: inOrder(everySpelling(path, guestC)[1:]...)})
	}
	s.serve(comboResource{path: "/_headers", needs: unobtainable, script: inOrder(guestC, guestC.path("/mirror/_headers"))})
	noError(s.round.t, os.WriteFile(filepath.Join(s.directory, "_redirects"), []byte(redirects), 0o644))
}
