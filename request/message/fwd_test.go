package message

import (
	"os"
	"regexp"
	"testing"

	"edgecdn/internal/reason"
)

// edge explain turns a Fwd into a reason by its token. An unknown one would act like no-store.
func TestEveryFwdIsAReason(t *testing.T) {
	source, err := os.ReadFile("outcome.go")
	if err != nil {
		t.Fatal(err)
	}
	constants := regexp.MustCompile(`(Fwd\w+) +Fwd = "(.+)"`).FindAllStringSubmatch(string(source), -1)
	if len(constants) == 0 {
		t.Fatal("outcome.go has no Fwd constants, want those of RFC 9211")
	}
	for _, constant := range constants {
		name, token := constant[1], constant[2]
		if reason.Parse(token).Text() == "" {
			t.Errorf("%s has the token %q, want a row with a text for it in internal/reason", name, token)
		}
	}
}
