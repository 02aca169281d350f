package htpasswd

import (
	"errors"
	"strings"
	"testing"
)

const shaHash = "{SHA}mv+lvY+FCRFB92XTd/NN2zycIlw="

func TestUserHasOneHash(t *testing.T) {
	var u Users
	if err := errors.Join(u.Add("a", shaHash), u.Add("a", shaHash)); err != nil {
		t.Errorf("the same entry twice: got %v, want no error", err)
	}
	if u.Add("a", "$1$/0tUzRYO$Onp.7STBKxYbbijTsbem6.") == nil {
		t.Error("want an error for a second hash")
	}
}

func TestUserIsLockedAfterTheLastWarning(t *testing.T) {
	for lastLine, want := range map[string]bool{"": true, "a:!": false} {
		u, err := read(t, "a:"+shaHash+"\n"+strings.Repeat("junk\n", 30)+lastLine)
		if err != nil {
			t.Fatal(err)
		}
		if ok := u.Verify([]byte("a"), []byte("pä:ss w")); ok != want || len(u.Warnings()) != 20 {
			t.Errorf("last line %q: got login %v and %d warnings, want %v and 20", lastLine, ok, len(u.Warnings()), want)
		}
	}
}

func TestLatestWrongPasswordsAreRemembered(t *testing.T) {
	u, err := read(t, "a:"+shaHash)
	if err != nil {
		t.Fatal(err)
	}
	if u.Rejected([]byte("a"), nil) || !u.Rejected([]byte("b"), nil) {
		t.Error("want only an unknown user rejected without hashing")
	}
	for i := range byte(9) {
		u.Verify([]byte("a"), []byte{i})
	}
	for i := range byte(10) {
		if got, want := u.Rejected([]byte("a"), []byte{i}), 1 <= i && i <= 8; got != want {
			t.Errorf("password %d: rejected is %v, want %v", i, got, want)
		}
	}
}
