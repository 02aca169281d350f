package admin

import (
	"strings"
	"testing"
)

func TestBodyWithoutAClearMeaningIsRefused(t *testing.T) {
	const valid = `{"files": [{"path": "é", "size": 1}]}`
	for body, want := range map[string]string{
		valid:                                    "",
		"\ufeff" + valid + "\r\n":                "",
		valid + "}":                              "after top-level value",
		`{"files": [], "files": []}`:             `duplicate object member name "files"`,
		`{"files": [{"path": "a", "Path": ""}]}`: `unknown field "files/0/Path"`,
		"{\"files\": [{\"path\": \"\xe9\"}]}":    "invalid UTF-8",
		`{"files": [{"size": "1"}]}`:             `the field "files/0/size" has the wrong type`,
		`{"files": [{"sha256": "abc"}]}`:         `"abc" is not a SHA-256`,
		`[]`:                                     "it is not an object",
		``:                                       "the body must be JSON such as {}",
	} {
		var list FileList
		err := readJSON(strings.NewReader(body), &list, "{}")
		switch {
		case want == "" && (err != nil || list.Files[0].Path != "é"):
			t.Errorf("%q: got %v, %v", body, list, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%q: got %v, want %q", body, err, want)
		}
	}
}
