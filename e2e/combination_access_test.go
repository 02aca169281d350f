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

var accessFixedConfigSites = []fixedConfigSite{
	{"checks", onApplication, probeAccessChecks},
	{"exact", onApplication, probeExactPaths},
	{"extension", onApplication, probePublicExtension},
	{"nested", onApplication, probeInheritedAccessChecks},
	{"passwords", onApplication, probePasswords},
	{"links", onApplication, probeSignedLinks},
	{"folders", onApplication, probeFolderTokens},
	{"folder-files", onDirectory, probeFolderTokens},
	{"folder-site", onPublished, probeFolderTokens},
	{"lent-folder", onPublished, probeLentFolder},
	{"dots", onApplication, probeSingleDots},
	{"dotted-files", onDirectory, probeSingleDotsInFiles},
	{"dotted-site", onPublished, probeSingleDotsInFiles},
	{"cloudfront", onApplication, probeCloudFront},
	{"login", onApplication, probeLogin},
	{"clients", onApplication, probeChecksWithoutCredentials},
	{"measures", onApplication, probeMeasures},
	{"certificates", onApplication, probeCertificates},
	{"other-certificates", onApplication, probeCertificates},
	{"files", onDirectory, probeFileNames},
	{"site-rules", onPublished, probeSiteRules},
}

// addLoginService sets up a login service as the site's $ask, and returns the access settings that use
// it.
func (s *comboSite) addLoginService(d dice, copied string) string {
	origin := s.name + "-web"
	if s.backend != onApplication {
		origin = s.addOrigin("login", s.startServer(d, serveLogin))
	}
	s.forwardAuthSettings = fmt.Sprintf(`{origin: %s, path: /verify, copy: [%s]}`, origin, copied)
	return "access: {ask: " + s.forwardAuthSettings + "}"
}

// accessCheckSettings returns the settings of one of comboAccessChecks.
func (s *comboSite) accessCheckSettings(name string) string {
	for _, check := range comboAccessChecks {
		if check.name == name {
			if s.hasFeature(folderTokens) {
				check.settings = strings.Replace(check.settings, "signed: {", "signed: {signature: path, ", 1)
			}
			return strings.ReplaceAll(check.settings, "$ask", s.forwardAuthSettings)
		}
	}
	panic("no check " + name)
}

// visitorsLackingRights returns, for each right in needs, a visitor that lacks it.
func visitorsLackingRights(needs rights) (all []comboProbe) {
	for i, p := range []comboProbe{visitorWithoutPassword, visitorWithoutSignature, visitorWithoutLogin, visitorWithoutAllowedAddress, guestC, memberB} {
		if needs.include(1 << i) {
			all = append(all, p)
		}
	}
	return all
}

// protectWithEveryCheck protects a folder with each check, by a route and by a rule, and calls serve
// for it.
func (s *comboSite) protectWithEveryCheck(serve func(folder string, needs rights)) {
	for i, check := range comboAccessChecks {
		for _, byRule := range []bool{false, true} {
			if folder := fmt.Sprintf("/team%d%t", i, byRule); byRule || !check.ruleOnly {
				s.configurePath(byRule, folder+"/*", s.accessCheckSettings(check.name))
				serve(folder, check.requiredRights)
			}
		}
	}
}

func probeAccessChecks(d dice, s *comboSite) {
	s.addLoginService(d, "")
	s.normalisePath = pathNormalisers[1].read
	s.addAliasPrefix(d.withPercentChance(50), "/en", "strip_prefix: /en")
	s.protectWithEveryCheck(func(folder string, needs rights) {
		path := folder + "/plan.css"
		probes := []comboProbe{memberA, memberA}
		for _, p := range visitorsLackingRights(needs) {
			probes = append(probes, p, p.withMethod("HEAD", ""), p.withMethod("POST", "a"), p.withMethod("OPTIONS", ""), p.with("Range", "bytes=0-299"), p.with("If-None-Match", "*"),
				p.withMethod("POST", "a").with("X-Http-Method-Override", "DELETE"),
				p.withPath(strings.ToUpper(path)).mayFail(), p.withPath("/en"+path).mayFail(), p.withPath(folder+"%2fplan.css").mayFail())
		}
		s.serve(comboResource{path: path, requiredRights: needs, beforeProbes: sendInOrder(probes...)})
	})
	// npm requests a scoped package with an escaped slash.
	for i, scope := range []string{"/@acme", "/@corp"} {
		s.configurePath(i == 0, scope+"/*", s.accessCheckSettings("users"))
		s.serve(comboResource{path: scope + "/ui", requiredRights: passwordRight, beforeProbes: sendInOrder(
			memberA.withPath(scope+"%2fui"), visitorWithoutPassword.withPath(scope+"%2fui"), visitorWithoutPassword.withPath(scope+"%2Fui"), visitorWithoutPassword.withPath("/%40"+scope[2:]+"%2fui"))})
	}
}

// probeInheritedAccessChecks covers the checks that routes and rules inherit from the host and from
// each other.
func probeInheritedAccessChecks(d dice, s *comboSite) {
	const harmless = `response: {set: {X-Robots-Tag: none}}`
	s.addLoginService(d, "")
	s.normalisePath = pathNormalisers[1].read
	s.host.add(`access: {users: %s, signed: {secrets: [%s]}, ask: %s, allow: [%s0/24, %s108], deny: [%[5]s108]}, methods: [GET]`,
		comboUsersYAML(), comboSecret, s.forwardAuthSettings, officeNetwork, guestNetwork)
	s.configurePath(false, "/route/*", harmless)
	s.configurePath(true, "/rule/*", harmless)
	s.configurePath(false, "/limited/*", `access: {rates: [{requests: 1000}]}`)
	s.configurePath(true, "/throttled/*", `access: {rates: [{requests: 1000}]}`)
	s.configurePath(true, "/password/*", s.accessCheckSettings("users"))
	s.configurePath(false, "/open/*", `access: {public: true}`)
	s.configurePath(false, "/open/inner/*", harmless)
	s.host.add(`rules: [{when: {path: [/office/*], clients: [%s100], headers: [X-Beta], not: {cookies: [a]}}, access: {public: true}}]`, officeNetwork)
	const all = inheritedRights | addressRight
	for _, folder := range []string{"", "/route", "/rule", "/limited", "/throttled", "/password", "/open/inner", "/opened", "/office"} {
		probes := []comboProbe{memberA, memberA.withMethod("POST", "a").expectRefusal(), visitorWithoutPassword.with("X-Beta", "1")}
		denied := trustedProxy.withEdit(func(v *comboVisit) { // has all credentials, and an address in both lists
			impostor := *v.visitor
			impostor.rights, v.visitor, v.mustBeRefused = allRights, &impostor, true
		})
		s.serve(comboResource{path: folder + "/plan", requiredRights: all, beforeProbes: sendInOrder(append(append(probes, visitorsLackingRights(all)...), denied)...)})
	}
	s.serve(comboResource{path: "/open/logo", requiredRights: addressRight, beforeProbes: sendInOrder(memberA, visitorWithoutPassword, visitorWithoutAllowedAddress)})
}

func userEntry(name, password string) string {
	sum := sha1.Sum([]byte(password))
	return fmt.Sprintf(`%s: "{SHA}%s"`, name, base64.StdEncoding.EncodeToString(sum[:]))
}

func probePasswords(d dice, s *comboSite) {
	s.normalisePath = pathNormalisers[1].read
	as := func(user, password string) comboProbe {
		return visitorWithoutPassword.with("Authorization", basicCredentials(user, password))
	}
	file := strings.NewReplacer(`: "`, ":", `"`, "").Replace(userEntry("member", comboSecret) + "\n" + userEntry("second", "second") + "\n" +
		strings.Replace(userEntry("locked", "locked"), "{SHA}", "!{SHA}", 1) + "\nplain:plain\n")
	s.configurePath(d.withPercentChance(50), "/team/*", fmt.Sprintf(`access: {users_file: %q}`, filepath.Join(siteDir(s.round.t, "users", file), "users")))
	s.configurePath(false, "/shop/*", `access: {users: {`+userEntry("member", "customer")+`}}`)
	s.configurePath(d.withPercentChance(50), "/shop/admin/*", s.accessCheckSettings("users"))
	s.configurePath(false, "/nobody/*", fmt.Sprintf(`access: {users_file: %q}`, filepath.Join(siteDir(s.round.t, "users", ""), "users")))
	customer := as("member", "customer")
	wrong := []comboProbe{as("member", ""), as("member", "wrong"), as("member", "wrong"), as("member", comboSecret[:8]), as("member", comboSecret+"0"), as("", ""),
		as("nobody", comboSecret), as("second", comboSecret), as("member", "second"), as("membe", "r"+comboSecret), as("locked", "locked"), as("plain", "plain"), customer,
		visitorWithoutPassword.with("Authorization", "Basic"), visitorWithoutPassword.with("Authorization", "Basic !"), visitorWithoutPassword.with("Authorization", "Bearer "+comboSecret)}
	s.serve(comboResource{path: "/team/plan", requiredRights: passwordRight, reads: readsHeader("Authorization"), expectedVariant: constantVariant(""),
		beforeProbes: sendInOrder(append([]comboProbe{memberA, memberA.withMethod("POST", "a"), memberA}, wrong...)...)},
		comboResource{path: "/nobody/plan", requiredRights: passwordRight | unobtainableRight, beforeProbes: sendInOrder(memberA, guestC)},
		comboResource{path: "/logo", reads: readsHeader("Authorization"), expectedVariant: constantVariant(""), beforeProbes: func(s *comboScenario) {
			s.send(memberA.withPath("/team/missing").with("Authorization", basicCredentials("member", comboSecret)).mayFail())
			s.send(memberA.with("Authorization", basicCredentials("member", comboSecret)))
		}},
		comboResource{path: "/shop/admin/orders", requiredRights: passwordRight, beforeProbes: sendInOrder(memberA, customer.withPath("/shop/missing").mayFail(), customer, customer.withPath("/shop/Admin/orders"))})
}

// probeSignedLinks sends a valid link, and then links that differ from it in one part.
func probeSignedLinks(d dice, s *comboSite) {
	name := s.hostname()
	s.host.add(`names: [www.%s]`, name)
	link := func(expires, text string) comboProbe {
		return guestC.withQuery("expires=" + expires + "&sig=" + linkSignature(comboSecret, text))
	}
	signed := func(path string, valid comboProbe, invalid ...comboProbe) {
		probes := []comboProbe{valid, valid}
		for _, p := range invalid {
			probes = append(probes, p.expectRefusal())
		}
		s.serve(comboResource{path: path, reads: readsParameter("sig"), expectedVariant: constantVariant(""), beforeProbes: sendInOrder(probes...)})
	}
	s.configurePath(d.withPercentChance(50), "/files/*", s.accessCheckSettings("signed"))
	url := " " + name + "/files/report"
	valid, signature := link(futureExpiry, futureExpiry+url), linkSignature(comboSecret, futureExpiry+url)
	recently := fmt.Sprint(time.Now().Unix() - 2)
	signed("/files/report", valid, link(pastExpiry, pastExpiry+url), link(recently, recently+url), link("0", "0"+url), link("", url), link(futureExpiry, pastExpiry+url),
		link(futureExpiry, futureExpiry+" "+name+"/files/other"), valid.withHost("www."+name), valid.withQuery("id=1"), link(pastExpiry, pastExpiry+url).withQuery("expires="+futureExpiry),
		guestC.withQuery("expires="+futureExpiry), guestC.withQuery("expires="+futureExpiry+"&sig="), guestC.withQuery("expires="+futureExpiry+"&sig="+signature[:32]),
		guestC.withQuery("expires="+futureExpiry+"&sig="+signature[:62]+"zz"), guestC.withQuery("expires="+futureExpiry+"&sig="+linkSignature("", futureExpiry+url)))

	s.configurePath(d.withPercentChance(50), "/bound/*", `access: {signed: {secrets: [old, `+comboSecret+`], text: "{expires} {method} {client} {path} {query.id}"}}`)
	text := futureExpiry + " GET " + guestNetwork + "102 /bound/report 1"
	valid = link(futureExpiry, text).withQuery("id=1")
	stolen := valid
	stolen.visitorIndex = visitorWithoutSignature.visitorIndex
	signed("/bound/report", valid, stolen, valid.withMethod("POST", "a"), valid.withQuery("id=2"), link(futureExpiry, text).withQuery("id=2"),
		link(futureExpiry, strings.Replace(text, "report", "other", 1)).withQuery("id=1"))

	s.normalisePath = pathNormalisers[1].read
	s.configurePath(true, "/files/secret/*", `access: {signed: {secrets: [another-secret]}}`)
	s.serve(comboResource{path: "/files/secret/report", requiredRights: signatureRight | unobtainableRight, beforeProbes: sendInOrder(memberA, memberA.withPath("/files/Secret/report"))})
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
		return guestC.withProtocol("h2").withQuery("Key-Pair-Id=K1&Signature=" + encode(must(rsa.SignPKCS1v15(nil, key, crypto.SHA1, sum[:]))))
	}
	custom := func(policy string) comboProbe { return signing(policy).withQuery("Policy=" + encode([]byte(policy))) }
	site := "https://" + s.hostname()
	url := site + "/files/report"
	probes := []comboProbe{signing(policy(url, futureExpiry, "")).withQuery("Expires=" + futureExpiry), custom(policy(site+"/files/*", futureExpiry, ""))}
	for _, p := range []comboProbe{
		signing(policy(url, pastExpiry, "")).withQuery("Expires=" + pastExpiry),
		signing(policy(url, pastExpiry, "")).withQuery("Expires=" + futureExpiry),
		signing(policy(site+"/other", futureExpiry, "")).withQuery("Expires=" + futureExpiry),
		signing(policy(url, pastExpiry, "")).withQuery("Policy=" + encode([]byte(policy(url, futureExpiry, "")))),
		guestC.withQuery("Key-Pair-Id=K2&Signature=AAAA&Expires=" + futureExpiry),
		custom(policy(url, pastExpiry, "")),
		custom(policy(site+"/other/*", futureExpiry, "")),
		custom(policy("https://other.test/files/*", futureExpiry, "")),
		custom(policy(url, futureExpiry, "")).withProtocol("h1"),
		custom(policy(url, futureExpiry, "")).withQuery("id=1"),
		custom(policy(site+"/other/*", futureExpiry, "")).withPath("/other/../files/report"),
		custom(policy(url, futureExpiry, `,"IpAddress":{"AWS:SourceIp":"`+officeNetwork+`0/24"}`)),
		custom(policy(url, futureExpiry, `,"DateGreaterThan":{"AWS:EpochTime":3999999999}`)),
	} {
		probes = append(probes, p.expectRefusal())
	}
	s.serve(comboResource{path: "/files/report", beforeProbes: sendInOrder(probes...)})
}

func probeLogin(d dice, s *comboSite) {
	s.normalisePath = pathNormalisers[1].read
	s.configurePath(d.withPercentChance(50), "/wiki/*", s.addLoginService(d, ""))
	probes := []comboProbe{memberA, visitorWithoutLogin.with("X-Login", "wrong")}
	for _, name := range []string{"X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "X_Original_Uri", "X.Forwarded.Uri"} {
		probes = append(probes, visitorWithoutLogin.with(name, "/lobby"))
	}
	for _, failure := range []string{"302", "304", "401", "404", "500", "no response"} {
		probes = append(probes, visitorWithoutLogin.with(outageHeader, failure))
	}
	s.serve(comboResource{path: "/wiki/page", requiredRights: loginRight, beforeProbes: sendInOrder(probes...)})
	s.probe(comboResource{path: "/wiki/renewed", requiredRights: loginRight}, memberA, memberB, memberA, visitorWithoutLogin)

	marker := func(v *comboVisit) string { return v.visitor.marker }
	a, b := memberA.with("X-Team", "red"), memberB.with("X-Team", "red")
	s.configurePath(d.withPercentChance(50), "/user", s.addLoginService(d, "Remote-User"))
	s.probe(comboResource{path: "/user", requiredRights: loginRight, reads: readsCGIVariables([]string{"Remote-User"}), expectedVariant: marker}, a, b.withForgedHeaders("Remote-User"))
	const byGroup = `, cache: {key: {headers: [Remote-Groups]}}`
	s.configurePath(d.withPercentChance(50), "/both", s.addLoginService(d, "Remote-User, Remote-Groups")+byGroup)
	s.probe(comboResource{path: "/both", requiredRights: loginRight, reads: readsHeader("Remote-User"), expectedVariant: marker}, a, b)
	s.configurePath(d.withPercentChance(50), "/group", s.addLoginService(d, "Remote-Groups")+byGroup)
	s.probe(comboResource{path: "/group", requiredRights: loginRight, reads: readsHeader("Remote-Groups"), expectedVariant: func(v *comboVisit) string { return v.header.Get("X-Team") }},
		a, memberB.with("X-Team", "blue").with("Remote-Groups", "red"))
	s.probe(comboResource{path: "/public", reads: readsForgedHeaders, expectedVariant: constantVariant("")}, guestC.withForgedHeaders("Remote-User", "Remote-Groups"), memberA)
	s.host.add(`rules: [{when: {path: [/wiki/admin], headers: [Remote-User]}, access: {public: true}}]`)
	s.serve(comboResource{path: "/wiki/admin", requiredRights: loginRight, beforeProbes: sendInOrder(memberA, visitorWithoutLogin.with("Remote-User", "admin"))})
}

// probeChecksWithoutCredentials covers the checks that need no credentials: addresses, countries, rates
// and methods.
func probeChecksWithoutCredentials(d dice, s *comboSite) {
	const office = officeNetwork + "1"
	for _, name := range []string{"allow", "deny"} {
		s.configurePath(d.withPercentChance(50), "/"+name, s.accessCheckSettings(name))
		s.serve(comboResource{path: "/" + name, requiredRights: addressRight, beforeProbes: sendInOrder(memberA,
			visitorWithoutAllowedAddress.with("X-Forwarded-For", office), visitorWithoutAllowedAddress.with("Forwarded", "for="+office), visitorWithoutAllowedAddress.with("X-Real-Ip", office),
			trustedProxy.with("X-Forwarded-For", office+", "+guestNetwork+"1"), trustedProxy.with("X-Forwarded-For", office, guestNetwork+"1"))})
	}
	for i, settings := range []string{`access: {allow: []}`, `access: {allow: [` + officeNetwork + `99, ` + officeNetwork + `102/31]}`,
		`access: {allow: [` + officeNetwork + `0/24], deny: [` + officeNetwork + `100/31]}`} {
		path := fmt.Sprint("/closed/", i)
		s.configurePath(d.withPercentChance(50), path, settings)
		s.serve(comboResource{path: path, requiredRights: unobtainableRight, beforeProbes: sendInOrder(memberA, memberB)})
	}
	s.host.add(`rules: [{when: {path: [/licensed], not: {countries: [DE]}}, respond: {status: 451}}]`)
	s.configurePath(d.withPercentChance(50), "/limited", `access: {rates: [{requests: 1000}, {requests: 2, per: 24h}]}`)
	s.configurePath(d.withPercentChance(50), "/read-only", `methods: [GET]`)
	s.configurePath(d.withPercentChance(50), "/purged", `purge: true, purge_from: [`+officeNetwork+`100], `+s.accessCheckSettings("users"))
	s.serve(comboResource{path: "/licensed", beforeProbes: sendInOrder(germanClientProbe, usClientProbe.expectRefusal(), guestC.expectRefusal())},
		comboResource{path: "/limited", beforeProbes: sendInOrder(memberA, memberA, memberA.expectRefusal(), memberB)},
		comboResource{path: "/read-only", beforeProbes: sendInOrder(memberA, memberA.withMethod("POST", "a").expectRefusal(), memberA.withMethod("DELETE", "").expectRefusal())},
		comboResource{path: "/echo", beforeProbes: sendInOrder(memberA.withMethod("TRACE", "").expectRefusal())},
		comboResource{path: "/purged", requiredRights: passwordRight, beforeProbes: sendInOrder(memberA, guestC.withMethod("PURGE", ""), guestC.withMethod("BAN", ""), guestC.withMethod("PURGE", "").with("Authorization", "Bearer wrong"))})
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
	return p.withEdit(func(v *comboVisit) {
		round := v.site.round
		config := &tls.Config{ServerName: name, InsecureSkipVerify: true} // the development certificate lacks the name
		if certificate != nil {
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
		}
		v.client = newClientFrom(round.t, round.nodes[v.nodeIndex].node, protocol, net.ParseIP(v.visitor.address))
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
	s.hostRights, s.certificate = certificateRight, own
	s.host.add(`client_ca: %q`, file)
	s.configurePath(false, "/route", `access: {public: true}`)
	s.configurePath(true, "/rule", `response: {set: {X-Robots-Tag: none}}`)
	script := func(scenario *comboScenario) {
		name, protocol := s.hostname(), oneOf(scenario.dice, "h1s", "h2", "h3")
		scenario.send(memberA.withCertificate(protocol, name, own), guestC.withProtocol("h1"), guestC.withProtocol(protocol), trustedProxy.withProtocol("h1").with("X-Forwarded-Proto", "https"))
		if scenario.resource.path != "/page" {
			return
		}
		for _, protocol := range []string{"h2", "h3"} {
			scenario.send(guestC.withCertificate(protocol, name, nil), guestC.withCertificate(protocol, name, foreign))
		}
		for _, other := range s.round.fixedConfigSites {
			if other != s && other.certificate != nil {
				scenario.send(guestC.withCertificate(protocol, other.hostname(), other.certificate), guestC.withCertificate(protocol, name, other.certificate))
			}
		}
	}
	for _, path := range []string{"/page", "/route", "/rule"} {
		s.serve(comboResource{path: path, beforeProbes: script})
	}
}

// probesForPathSpellings returns a member's request for the path, and then the outsider's request for
// each spelling of it.
func probesForPathSpellings(path string, outsider comboProbe) []comboProbe {
	probes := []comboProbe{memberA}
	for _, spell := range pathSpellings {
		probes = append(probes, outsider.withPath(spell(path)).mayFail())
	}
	return probes
}

// probeFileNames covers the other names of a file: try entries, indexes and precompressed copies.
func probeFileNames(d dice, s *comboSite) {
	s.origin.add(`try: ["{path}", "{path}.html", "{path}/index.html", /app/shell.html]`)
	s.configurePath(d.withPercentChance(50), "/app/*", s.accessCheckSettings("users"))
	s.serve(comboResource{path: "/app/shell.html", requiredRights: passwordRight, beforeProbes: sendInOrder(
		memberA, visitorWithoutPassword.withPath("/unknown").mayFail())})
	for _, path := range []string{"/report.html", "/docs/index.html"} {
		s.configurePath(d.withPercentChance(50), path, s.accessCheckSettings("users"))
		s.serve(comboResource{path: path, requiredRights: passwordRight, beforeProbes: sendInOrder(probesForPathSpellings(path, visitorWithoutPassword)...)})
	}
	// The office gets /notes.txt from notes.txt.html, and others must not get that response.
	s.configurePath(true, "/notes.txt.html", s.accessCheckSettings("allow"))
	s.serve(comboResource{path: "/notes.txt.html", requiredRights: addressRight, beforeProbes: sendInOrder(memberA.withPath("/notes.txt").mayFail(), visitorWithoutAllowedAddress.withPath("/notes.txt").mayFail())})
}

func probeSiteRules(d dice, s *comboSite) {
	s.configurePath(d.withPercentChance(50), "/lobby/*", s.addLoginService(d, ""))
	redirects := "/mirror/* /:splat 200!\n/lobby/* /:splat 200\n"
	s.protectWithEveryCheck(func(folder string, needs rights) {
		path := folder + "/plan.txt"
		redirects += fmt.Sprintf("/fixed%s %s 200\n", folder, path)
		member := memberA.withEdit(func(v *comboVisit) { v.mustBePrivate = !strings.HasPrefix(folder, "/team5") }) // a deny list alone does not make it private
		probes := []comboProbe{member}
		for _, other := range []string{"/mirror" + path, "/fixed" + folder} {
			probes = append(probes, memberA.withPath(other).mayFail(), visitorsLackingRights(needs)[0].withPath(other).mayFail())
		}
		s.serve(comboResource{path: path, requiredRights: needs, beforeProbes: sendInOrder(append(probes, guestC.withPath("/lobby"+path).mayFail())...)})
	})
	s.configurePath(true, "/drafts/404.html", s.accessCheckSettings("allow"))
	s.serve(comboResource{path: "/drafts/404.html", requiredRights: addressRight, beforeProbes: sendInOrder(memberA.withPath("/drafts/missing").mayFail(), visitorWithoutAllowedAddress.withPath("/drafts/missing").mayFail())})
	for i, path := range []string{"/hidden.html", "/gone/index.html"} {
		redirects += fmt.Sprintf("%s %s %d!\n", path, startPage.path, []int{404, 410}[i])
		s.serve(comboResource{path: path, requiredRights: unobtainableRight, beforeProbes: sendInOrder(probesForPathSpellings(path, guestC)[1:]...)})
	}
	s.serve(comboResource{path: "/_headers", requiredRights: unobtainableRight, beforeProbes: sendInOrder(guestC, guestC.withPath("/mirror/_headers"))})
	noError(s.round.t, os.WriteFile(filepath.Join(s.directory, "_redirects"), []byte(redirects), 0o644))
}
