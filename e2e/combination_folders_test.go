package e2e

// Folder tokens in the combination test.

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// folderTokens is the feature with which all signatures of a site are folder tokens.
const folderTokens = "folder tokens"

// Visitors without signatureRight may borrow a token for lentFolder, in which redirects and rewrites lead to otherFilm.
const (
	lentFolder, otherFilm = "/films/42/", "/films/43/1.ts"
	lentFolderRewrites    = "/films/42/next /films/43/1.ts 200\n/films/42/all/* /films/:splat 200\n"
)

var waysToOtherFilm = []string{"/films/42/next", "/films/42/all/43/1.ts", "/films/42/moved", "/films/42/renamed", "/films/42/../43/1.ts", otherFilm}

func addFolderTokens(d dice, s *comboSite) {
	s.configurePath(d.withPercentChance(50), "/films/*", s.accessCheckSettings("signed"))
	s.host.add(`redirects: [{path: /films/42/moved, to: %s}, {path: /films/42/renamed, to: /films/42/1.ts}]`, otherFilm)
	s.serve(comboResource{path: otherFilm, requiredRights: signatureRight, prepareRequest: func(d dice, v *comboVisit) {
		if !v.visitor.rights.include(signatureRight) && v.token == "" && d.withPercentChance(50) {
			v.borrowToken(oneOf(d, waysToOtherFilm...))
		}
	}})
}

// probeLentFolder tries each way out of the lent folder of a published site.
func probeLentFolder(d dice, s *comboSite) {
	s.recordFeature(folderTokens)
	addFolderTokens(d, s)
	noError(s.round.t, os.WriteFile(filepath.Join(s.directory, "_redirects"), []byte(lentFolderRewrites), 0o644))
	probes := []comboProbe{memberA}
	for _, way := range waysToOtherFilm {
		probes = append(probes, memberA.withPath(way).mayFail(), guestC.withEdit(func(v *comboVisit) { v.borrowToken(way) }))
	}
	s.resources[0].beforeProbes = sendInOrder(probes...)
}

func (v *comboVisit) borrowToken(path string) {
	v.path, v.mayFail = path, true
	v.token = v.site.tokenFor(comboSecret, v.visitor, v.host, lentFolder)
}

// addFolderToken opens the whole host or, for every other request, only the path's folder.
func (v *comboVisit) addFolderToken(secret string) {
	folder := "/"
	if !v.mayFail && v.visits%2 == 0 && !strings.Contains(v.path, "%") {
		folder = strings.TrimSuffix(path.Dir(path.Clean(v.path)), "/") + "/"
	}
	if v.token == "" {
		v.token = v.site.tokenFor(secret, v.visitor, v.host, folder)
	}
}

// tokenFor returns a token that only this visitor has.
func (s *comboSite) tokenFor(secret string, visitor *comboVisitor, host, folder string) string {
	expires := futureExpiry[:7] + visitor.address[len(visitor.address)-3:]
	return fmt.Sprintf("/t/%s/%d/%s", expires, strings.Count(folder, "/")-1, s.sign(secret, "folder "+expires+" "+host+folder))
}

// checkTokenInLocation checks that the site's redirects keep a token exactly if they stay within its folder.
func (v *comboVisit) checkTokenInLocation(got *comboResponse) string {
	if v.token == "" || !strings.Contains(v.token, "/2/") || got.StatusCode/100 != 3 {
		return ""
	}
	want := map[string]string{"/films/42/moved": otherFilm, "/films/42/renamed": v.token + "/films/42/1.ts"}[v.path]
	if location, _, _ := strings.Cut(got.Header.Get("Location"), "?"); want != "" && location != want {
		return fmt.Sprintf("a redirect to %s, want %s", location, want)
	}
	return ""
}

func folderToken(expires, host, folder string) string {
	return fmt.Sprintf("/t/%s/%d/%s", expires, strings.Count(folder, "/")-1, linkSignature(comboSecret, "folder "+expires+" "+host+folder))
}

// waysOutOfAFolder are spellings of "../".
var waysOutOfAFolder = []string{"../", "%2e%2E/", ".%2e/", "..%2F", "..%5C", `..\`, "..;/", "..;a/", "..%3B/", "/../", "./../", ";/../", "hd/../../",
	"hd%2F..%2F..%2F", `hd\..\..\`, "hd//../../", "%252e%252e/", "..%252F", "..%20/", "..%00/", "..%09/", ".%09./"}

// probeFolderTokens caches the files of two folders, and tries to read one with the token of the other. The
// host has no routes, which would make edge refuse dot segments anyway.
func probeFolderTokens(d dice, s *comboSite) {
	name := s.hostname()
	s.host.add(`access: {signed: {secrets: [old, %s], signature: path}}`, comboSecret)
	switch s.backend {
	case onDirectory:
		s.origin.add(`try: ["{path}", "{path}.html", "{path}/index.html"]`)
	case onApplication:
		if s.round.cacheSharing {
			s.origin.add(`shield: fra`)
		}
		s.normalisePath = func(p string) string { return pathNormalisers[3].read(pathNormalisers[2].read(p)) } // decodes twice
	}
	token := folderToken(futureExpiry, name, "/films/42/")
	refused := func(paths ...string) (all []comboProbe) {
		for _, path := range paths {
			all = append(all, guestC.withPath(path).expectRefusal())
		}
		return all
	}
	const segment = "/films/42/hd/1.ts"
	s.serve(comboResource{path: segment, beforeProbes: func(scenario *comboScenario) {
		viewers := 0
		for scenario.nodeIndex = range s.round.nodes {
			scenario.send(memberB.withPath(token + segment))
			scenario.await("tokens do not share a stored response", func() bool {
				viewers++
				own := folderToken(fmt.Sprint(4000000000+viewers), name, "/films/42/")
				v := scenario.newProbe(memberA.withPath(own + segment))
				return v.run().successful() && v.originRequestCount.Load() == 0
			})
			scenario.send(guestC.withPath(token+segment).withQuery("_HLS_msn=3&CMCD=br%3D1"), guestC.withPath(token+"/%66ilms/42/hd/1.ts"))
			scenario.send(refused(segment, token[:len(token)-2]+segment, "/t/"+futureExpiry+"/2/"+segment,
				folderToken(pastExpiry, name, "/films/42/")+segment, folderToken(futureExpiry, "other.test", "/films/42/")+segment,
				strings.Replace(token, futureExpiry, "4000000001", 1)+segment,
				"/t/"+futureExpiry+"/2/"+linkSignature(comboSecret, futureExpiry+" "+name+"/films/42/")+segment)...)
		}
	}})
	for _, outside := range []string{"421/1.ts", "42.html"} {
		path := "/films/" + outside
		probes := []comboProbe{memberA.withPath(folderToken(futureExpiry, name, oneOf(d, "/", "/films/")) + path)}
		for _, up := range waysOutOfAFolder {
			probes = append(probes, refused(token+"/films/42/"+up+outside)...)
		}
		for _, spell := range pathSpellings {
			probes = append(probes, refused(token+spell(path), token+spell("/films/42/../"+outside))...)
		}
		for _, depth := range []string{"/0/", "/1/", "/3/", "/99/", "/-1/"} {
			probes = append(probes, refused(strings.Replace(token, "/2/", depth, 1)+path)...)
		}
		probes = append(probes, refused(token+token+path, token+"/films/42//", token+"/films/42/;a", token+"/films/42/%2F")...)
		s.serve(comboResource{path: path, beforeProbes: sendInOrder(probes...)})
	}
}
