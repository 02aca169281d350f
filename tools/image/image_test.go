package main

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// program writes a minimal ELF file with one segment, and returns its path.
func program(t *testing.T, machine elf.Machine, segment elf.ProgType) string {
	header := elf.Header64{Machine: uint16(machine), Version: 1, Phoff: 64, Phentsize: 56, Phnum: 1}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01") // 64 bits, little-endian, version 1
	content := must(binary.Append(nil, binary.LittleEndian, header))
	content = must(binary.Append(content, binary.LittleEndian, elf.Prog64{Type: uint32(segment)}))
	path := filepath.Join(t.TempDir(), "edge")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func build(t *testing.T, args ...string) (archive string, err error) {
	archive = filepath.Join(t.TempDir(), "edge.tar")
	return archive, run(append([]string{"-source", "../..", "-certificates", os.DevNull, "-output", archive}, args...))
}

func TestArchiveOfTwoArchitectures(t *testing.T) {
	both := func() string {
		return must(build(t, "-tag", "edge:1", program(t, elf.EM_X86_64, elf.PT_LOAD), program(t, elf.EM_AARCH64, elf.PT_LOAD)))
	}
	archive, dir := both(), t.TempDir()
	if !bytes.Equal(must(os.ReadFile(archive)), must(os.ReadFile(both()))) {
		t.Error("two archives of the same inputs differ")
	}
	must(exec.Command("tar", "-C", dir, "-xf", archive).Output())
	root := must(layout.ImageIndexFromPath(dir))
	if err := validate.Index(root); err != nil {
		t.Error(err)
	}
	named := must(root.IndexManifest()).Manifests
	if len(named) != 1 || named[0].Annotations["io.containerd.image.name"] != "docker.io/library/edge:1" {
		t.Fatalf("index.json lists %+v", named)
	}
	var platforms []string
	for _, image := range must(must(root.ImageIndex(named[0].Digest)).IndexManifest()).Manifests {
		platforms = append(platforms, image.Platform.String())
	}
	if want := []string{"linux/amd64", "linux/arm64"}; !slices.Equal(platforms, want) {
		t.Errorf("platforms %v, want %v", platforms, want)
	}
}

func TestUnusableInputsAreRefused(t *testing.T) {
	for want, args := range map[string][]string{
		"one binary per architecture": {},
		"CGO_ENABLED=0":               {program(t, elf.EM_X86_64, elf.PT_INTERP)},
		"EM_RISCV":                    {program(t, elf.EM_RISCV, elf.PT_LOAD)},
		"main.go: bad magic":          {"main.go"},
		"1+2":                         {"-tag", "edge:1+2", program(t, elf.EM_X86_64, elf.PT_LOAD)},
	} {
		if _, err := build(t, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
}
