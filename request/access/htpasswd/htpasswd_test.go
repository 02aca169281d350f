package htpasswd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The hashes were made by Apache's htpasswd, $1$ by openssl.
func TestHashes(t *testing.T) {
	name, password := []byte("zoë"), []byte("pä:ss w")
	for _, hash := range []string{
		"$2y$05$1pTDsNi8OLPqDkyDMLFeueo.2EHIEi6/fhx2CEXoszFlckoKg5juW",
		"$apr1$ikJG7TR8$0a364jVOqlkiLdcMCxrgM/", "$1$/0tUzRYO$Onp.7STBKxYbbijTsbem6.", "{SHA}mv+lvY+FCRFB92XTd/NN2zycIlw=",
		"$5$XU2fTt4Lx07v5jPy$MS1V.VSDpDneZWue0vWYFBRc6rYp9AY5c2M4pG2N3x5",
		"$6$rounds=6000$cP0x1uTffRUZCQxL$cNdM0f52SFCfaJcS1a11GqBP/TY8xc.x/LMp8P1WqikHAxBFoLSOxh2j3aI1HMdqpbT9TwdFvg8ZvzxpKAOZ5.",
	} {
		u, err := read(t, "\ufeff# staff\r\n\r\n zoë: "+hash+":a comment \r\n")
		switch {
		case err != nil:
			t.Error(err)
		case u.Verified(name, password) || !u.Verify(name, password) || !u.Verified(name, password):
			t.Errorf("%s: the password is not verified once and then remembered", hash)
		case u.Verify(name, nil) || u.Verified(name, nil) || u.Verify([]byte("other"), password):
			t.Errorf("%s: wrong credentials are accepted", hash)
		}
	}
}

func TestBadLinesDoNotPreventLockingAUser(t *testing.T) {
	const hash = "{SHA}mv+lvY+FCRFB92XTd/NN2zycIlw="
	password := []byte("pä:ss w")
	for line, want := range map[string]string{
		"hunter2": "NAME:HASH", "b:hunter2": "not supported", "b:rqXexS6ZhobKA": "not supported", ":x": "empty", "zo\xeb:x": "UTF-8",
	} {
		u, err := read(t, "a:"+hash+"\n"+line+"\nc:!"+hash)
		if err != nil || !u.Verify([]byte("a"), password) || u.Verify([]byte("b"), []byte("hunter2")) || u.Verify([]byte("c"), password) {
			t.Errorf("%q: want only a to log in; error: %v", line, err)
		}
		if got := fmt.Sprint(u.Warnings()); !strings.Contains(got, "users:2") || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %s", line, got)
		}
	}
}

func TestUnusableEntryDisablesOnlyItsUser(t *testing.T) {
	const hash = "{SHA}mv+lvY+FCRFB92XTd/NN2zycIlw="
	password := []byte("pä:ss w")
	for entry, want := range map[string]string{
		"!" + hash: "locked", "*": "locked", "": "locked", "!\nb:" + hash: "locked", hash + "\nb:!": "locked",
		"{SSHA}hunter2": "not supported", "$y$j9T$a$b": "not supported",
		"$2y$31$1pTDsNi8OLPqDkyDMLFeueo.2EHIEi6/fhx2CEXoszFlckoKg5juW": "not supported",
		hash + "\nb:$1$/0tUzRYO$Onp.7STBKxYbbijTsbem6.\nb:" + hash:     "twice",
	} {
		u, err := read(t, "b:"+entry+"\na:"+hash+"\na:"+hash)
		if err != nil || !u.Verify([]byte("a"), password) || u.Verify([]byte("b"), password) || u.Verify([]byte("b"), nil) {
			t.Errorf("%q: want only a to log in; error: %v", entry, err)
		}
		if got := fmt.Sprint(u.Warnings()); !strings.Contains(got, "users:") || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %s", entry, got)
		}
	}
}

func read(t *testing.T, text string) (*Users, error) {
	u, file := new(Users), filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return u, u.AddFile(file)
}
