package route

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func hashOfPassword(password string) string {
	sum := sha1.Sum([]byte(password))
	return "{SHA}" + base64.StdEncoding.EncodeToString(sum[:])
}

func TestSharedPasswordFileKeepsHostsApart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	own := map[string]map[string]string{
		"plain.test":  nil,
		"own.test":    {"olga": hashOfPassword("olga")},
		"twice.test":  {"staff": hashOfPassword("other")},
		"locked.test": {"gone": hashOfPassword("gone")},
	}
	var hosts []Host
	for name, users := range own {
		access := Access{Users: users, UsersFile: file}
		hosts = append(hosts, Host{Names: []string{name}, Origin: "o", Access: access})
	}
	wantLogins := func(content string, want map[string]string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		table, err := NewTable(hosts)
		if err != nil {
			t.Fatal(err)
		}
		for name := range own {
			var accepted []string
			for _, user := range []string{"staff", "olga", "gone"} {
				if table.host(name).rootRoute().Credentials.Passwords.Verify([]byte(user), []byte(user)) {
					accepted = append(accepted, user)
				}
			}
			if got := strings.Join(accepted, " "); got != want[name] {
				t.Errorf("%s accepts %q, want %q", name, got, want[name])
			}
		}
	}
	wantLogins("staff:"+hashOfPassword("staff")+"\ngone:!\n",
		map[string]string{"plain.test": "staff", "own.test": "staff olga", "locked.test": "staff"})
	wantLogins("staff:!\n", map[string]string{"own.test": "olga", "locked.test": "gone"})
}

// Allocations measure the work, because they do not depend on the machine's load.
func TestLoadingIsLinearInNamesAndRoutes(t *testing.T) {
	work := func(size int) float64 {
		h := Host{Origin: "o"}
		for i := range size {
			h.Names = append(h.Names, fmt.Sprintf("n%d.test", i))
			h.Routes = append(h.Routes, Path{Path: fmt.Sprintf("/%d/*", i)})
			h.Routes[i].Cache.Key.Host = new(false)
		}
		visits := 0
		allocations := testing.AllocsPerRun(1, func() {
			table, err := NewTable([]Host{h})
			if err == nil {
				err = KeyRulesOf([]Host{h}).UpdateSince(KeyRulesOf([]Host{h}), 1)
			}
			if err != nil {
				t.Fatal(err)
			}
			visits = 0
			for range table.hosts {
				visits++
			}
		})
		if visits != 1 {
			t.Errorf("a host with %d names is visited %d times, want once", size, visits)
		}
		return allocations
	}
	if small, large := work(100), work(300); large > 3.1*small {
		t.Errorf("%.0f allocations for 100 names and routes, %.0f for 300; want three times as many", small, large)
	}
}
