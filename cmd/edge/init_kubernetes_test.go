package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func overlayCmd(t *testing.T) *initCmd {
	return &initCmd{Shape: "kubernetes", Dir: t.TempDir(), Origin: "http://web", Site: "home", Base: "../base"}
}

func TestInitIgnoresSecrets(t *testing.T) {
	for before, want := range map[string]string{
		"":                                  "admin.token\ncluster.secret\n",
		"*.log":                             "*.log\nadmin.token\ncluster.secret\n",
		"admin.token\r\n":                   "admin.token\r\ncluster.secret\n",
		"# admin.token\ncluster.secret\n":   "# admin.token\ncluster.secret\nadmin.token\n",
		"cluster.secret\nadmin.token\n*.gz": "cluster.secret\nadmin.token\n*.gz",
	} {
		c := overlayCmd(t)
		path := filepath.Join(c.Dir, ".gitignore")
		if before != "" {
			if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.run(&bytes.Buffer{}); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%q became %q, want %q: %v", before, got, want, err)
		}
	}
}

func TestInitChecksTheImage(t *testing.T) {
	for image, valid := range map[string]bool{
		"edge:v1.2.3-4-gabc":                      true,
		"localhost:5000/team/edge":                true,
		"registry.example.com/edge:1@sha256:0a1b": true,
		"https://registry.example.com/edge":       false,
		"Edge":                                    false,
		"edge:":                                   false,
		"edge:1\n- op: remove":                    false,
	} {
		c := overlayCmd(t)
		c.Image = image
		if _, _, err := c.generateFiles(); (err == nil) != valid {
			t.Errorf("%q: %v", image, err)
		}
	}
	c := overlayCmd(t)
	c.Shape, c.Image = "single", "edge:1"
	if _, _, err := c.generateFiles(); err == nil || !strings.Contains(err.Error(), "--shape kubernetes") {
		t.Errorf("an image without Kubernetes: %v", err)
	}
}

func TestInitFindsTheBase(t *testing.T) {
	existing := t.TempDir()
	for base, want := range map[string]struct {
		resource string
		missing  bool
	}{
		existing:                       {"../" + filepath.Base(existing), false},
		"../none":                      {"../none", true},
		"https://example.com/edge//k8": {"https://example.com/edge//k8", false},
	} {
		c := overlayCmd(t)
		c.Base = base
		var out bytes.Buffer
		if err := c.run(&out); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(c.Dir, "kustomization.yaml"))
		if err != nil || !strings.Contains(string(text), `- "`+want.resource+`"`) || strings.Contains(out.String(), "does not exist") != want.missing {
			t.Errorf("--base %s: %v\n%s\n%s", base, err, &out, text)
		}
	}
}
