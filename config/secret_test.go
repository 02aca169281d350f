package config

import (
	"strings"
	"testing"
)

func TestSecretsInConditionsAreMasked(t *testing.T) {
	const text = `
server: {http: [":80"]}
origins: {web: {url: "http://127.0.0.1:81"}}
hosts:
  - names: [a.test]
    origin: web
    redirects: [{when: {query: [token=hunter1]}, to: /a}]
    rules:
      - when: {headers: [X-Api-Key=hunter2, Accept=text/html, Authorization], not: {cookies: [session=hunter3]}}
        respond: {status: 403}`
	c, err := Parse("edge.yaml", []byte(text), environment(""))
	if err != nil {
		t.Fatal(err)
	}
	shown, err := c.Effective()
	for _, want := range []string{"token=***", "X-Api-Key=***", "Accept=text/html", "Authorization", "session=***"} {
		if err != nil || !strings.Contains(string(shown), want) || strings.Contains(string(shown), "hunter") {
			t.Fatalf("want %s: %v\n%s", want, err, shown)
		}
	}
	_, err = Parse("edge.yaml", []byte(strings.Replace(text, "X-Api-Key", "Api Key", 1)), environment(""))
	if err == nil || strings.Contains(err.Error(), "hunter") {
		t.Errorf("an invalid condition: %v", err)
	}
}
