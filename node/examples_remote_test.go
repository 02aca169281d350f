package node

import (
	"os"
	"strings"
	"testing"

	"edgecdn/admin/view"
)

func startRemoteExample(t *testing.T, name string) *ruleSite {
	example, err := os.ReadFile("../deploy/examples/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, site, _ := strings.Cut(string(example), "\norigins:")
	localize := strings.NewReplacer("http://127.0.0.1:9000", "WEB", "http://127.0.0.1:3000", "WEB", "/var/www/wordpress", "DIR")
	return startRuleSite(t, "origins:"+localize.Replace(site))
}

func TestRemoteWordPressExample(t *testing.T) {
	const bypass = " > 200 | Cache-Status: *fwd=bypass*"
	s := startRemoteExample(t, "wordpress-remote")
	s.expect("www.example.com",
		"GET /post/ | Cookie: plugin_session=1 | Say: Content-Type: text/html > 200 | unseen cookie | Cache-Status: *stored",
		"GET /post/?utm_source=mail | Cookie: _ga=2 > 200"+wantCacheHit,
		"GET /post/ | Cookie: wordpress_logged_in_1=ann"+bypass,
		"GET /post/ | Cookie: wp-postpass_1=hash"+bypass,
		"GET /post/ | Cookie: comment_author_email_1=ann"+bypass,
		"GET /wp-login.php"+bypass, "GET /wp-admin/"+bypass,
		"GET /wp-includes/a.js > 200", "GET /wp-includes/a.js | Cookie: wordpress_logged_in_1=ann > 200"+wantCacheHit)
	if c := s.explainer().Explain(view.ExplainQuery{URL: "http://www.example.com/post/", Method: "GET"}).Copy; c == nil || c.StaleIfError != 86400 {
		t.Errorf("explain shows %+v, want a stale window of a day", c)
	}
}

func TestWordPressExamplesDoNotStoreTheRESTAPI(t *testing.T) {
	for _, example := range []string{"wordpress", "wordpress-remote"} {
		s := startRemoteExample(t, example)
		for _, target := range []string{
			"/wp-json/shop/v1/orders", "/blog/wp-json/shop/v1/orders", "/index.php/wp-json/shop/v1/orders",
			"/?rest_route=/shop/v1/orders", "/index.php?a=1&rest_route=/shop/v1/orders", "/?rest%5Froute=/shop/v1/orders",
		} {
			s.expect("www.example.com",
				"GET "+target+" | X-API-Key: k1 > 200 | saw x-api-key: k1",
				"GET "+target+" > 200 | unseen x-api-key | Cache-Status: *fwd=bypass*")
		}
	}
}

func TestMediaWikiExample(t *testing.T) {
	startRemoteExample(t, "mediawiki").expect("wiki.example.com",
		"GET /wiki/A | Cookie: _ga=1 | Say: Cache-Control: s-maxage=600 | Say: Vary: Cookie > 200 | unseen cookie | Vary: *Cookie*",
		"GET /wiki/A | Cookie: _ga=2 > 200"+wantCacheHit,
		"GET /wiki/A | Cookie: wiki_session=ann > 200 | saw cookie: wiki_session=ann",
		"GET /wiki/A | Cookie: wikiToken=ann > 200 | saw cookie: wikiToken=ann",
		"PURGE /wiki/A > 200", "GET /wiki/A > 200 | Cache-Status: *miss*")
}

func TestExplainPointsToTheExamples(t *testing.T) {
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}`+"\nhosts: [{names: [a.test], origin: web}]")
	s.expect("a.test", "GET /page | Say: Cache-Control: max-age=0 > 200")
	if e := s.explainer().Explain(view.ExplainQuery{URL: "http://a.test/page", Method: "GET"}); !strings.Contains(e.Remedy, "wordpress-remote.yaml") {
		t.Errorf("%+v, want a remedy that names the examples", e)
	}
}
