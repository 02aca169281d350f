package route

import (
	"fmt"
	"strings"
	"testing"
)

func TestGRPCWebOrigins(t *testing.T) {
	for origin, want := range map[string]string{
		"https://app.test": "<nil>", "http://localhost:5173": "<nil>", "capacitor://localhost": "<nil>",
		"*": "with credentials", "null": "not a valid web origin", "": "not a valid web origin", "app.test": "not a valid web origin", "https://*.test": "not a valid web origin",
		"https://app.test/": "write https://app.test,", "https://App.test:443": "write https://app.test,",
	} {
		web := &GRPCWeb{Allow: []string{origin}, Credentials: true}
		if _, err := NewTable([]Host{{Names: []string{"*"}, Origin: "o", GRPCWeb: web}}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %s", origin, err, want)
		}
	}
}
