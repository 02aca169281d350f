package main

// image.go defines the image's contents. TestContainers in e2e compares them with the Dockerfile's
// image.

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// user is the ID of the user and the group that edge runs as.
const user = 65532

// inputs holds the build inputs that are common to all architectures.
type inputs struct {
	source, certificates string
	version              string
	created              time.Time
}

// file is a file of the image, or a directory if it has no source. Its group is 0.
type file struct {
	name, source string
	mode         int64
	owner        int
}

func (in inputs) files(binary string) []file {
	return []file{
		{name: "data/", mode: 0o775, owner: user},
		{name: "edge", mode: 0o755, source: binary},
		{name: "etc/", mode: 0o755},
		{name: "etc/edge/", mode: 0o755},
		{name: "etc/edge/edge.yaml", mode: 0o644, source: filepath.Join(in.source, "deploy/container.yaml")},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, source: in.certificates},
		{name: "licenses/", mode: 0o755},
		{name: "licenses/LICENSE", mode: 0o644, source: filepath.Join(in.source, "LICENSE")},
		{name: "licenses/NOTICE", mode: 0o644, source: filepath.Join(in.source, "NOTICE")},
	}
}

func (in inputs) config() v1.Config {
	return v1.Config{
		Entrypoint: []string{"/edge"},
		Cmd:        []string{"serve", "--config", "/etc/edge/edge.yaml"},
		User:       fmt.Sprintf("%d:%d", user, user),
		Env: []string{
			"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", // Docker's builders add it
			"EDGE_DATA=/data", "EDGE_SERVE_HTTP=:8080", "EDGE_SERVE_HTTPS=:8443",
		},
		Volumes: map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{
			"8080/tcp": {}, "8443/tcp": {}, "8443/udp": {}, "5353/tcp": {}, "5353/udp": {}, "7946/tcp": {}, "7946/udp": {},
		},
		Healthcheck: &v1.HealthConfig{
			Test:     []string{"CMD", "/edge", "healthcheck"},
			Interval: 10 * time.Second, Timeout: 5 * time.Second, StartPeriod: time.Minute, Retries: 3,
		},
		Labels: map[string]string{
			"org.opencontainers.image.title":    "edge",
			"org.opencontainers.image.version":  in.version,
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
}

// image returns the image for the architecture of a binary.
func (in inputs) image(binary string) (v1.Image, error) {
	architecture, err := architectureOf(binary)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", binary, err)
	}
	layer, err := in.layer(binary)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: in.created}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		OS: "linux", Architecture: architecture, Created: created, Config: in.config(), RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "tools/image"}})
}

func (in inputs) layer(binary string) (v1.Layer, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range in.files(binary) {
		var content []byte
		if f.source != "" {
			var err error
			if content, err = os.ReadFile(f.source); err != nil {
				return nil, err
			}
		}
		if err := addFile(w, tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, ModTime: in.created}, content); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive.Bytes())), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}

// architectureOf returns a binary's architecture. It rejects dynamically linked binaries, because the
// image has no shared libraries.
func architectureOf(binary string) (string, error) {
	f, err := elf.Open(binary)
	if err != nil {
		return "", err
	}
	defer f.Close()
	for _, segment := range f.Progs {
		if segment.Type == elf.PT_INTERP {
			return "", errors.New("is linked dynamically: build it with CGO_ENABLED=0")
		}
	}
	switch f.Machine {
	case elf.EM_X86_64:
		return "amd64", nil
	case elf.EM_AARCH64:
		return "arm64", nil
	}
	return "", fmt.Errorf("is for %s, not for amd64 or arm64", f.Machine)
}
