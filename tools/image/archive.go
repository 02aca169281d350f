package main

// archive.go writes images as an OCI layout in a tar file.

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func writeArchive(output string, tag name.Tag, images []v1.Image) error {
	dir, err := os.MkdirTemp("", "edge-image")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := writeLayout(dir, tag, images); err != nil {
		return err
	}
	archive, err := pack(os.DirFS(dir))
	if err != nil {
		return err
	}
	return os.WriteFile(output, archive, 0o644)
}

func writeLayout(dir string, tag name.Tag, images []v1.Image) error {
	var index v1.ImageIndex = empty.Index
	for _, image := range images {
		config, err := image.ConfigFile()
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Platform: config.Platform()})
	}
	root, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	// A kubelet looks for edge:1 under docker.io/library/edge:1.
	fullName := tag.Name()
	if tag.RegistryStr() == name.DefaultRegistry {
		fullName = strings.TrimPrefix(fullName, "index.")
	}
	names := map[string]string{"io.containerd.image.name": fullName, "org.opencontainers.image.ref.name": tag.TagStr()}
	if err := root.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return err
	}
	manifest, err := dockerManifest(fullName, images[0])
	if err != nil {
		return err
	}
	return root.WriteFile("manifest.json", manifest, 0o644)
}

// dockerManifest points Docker's classic image store, which reads no index, at one image of the layout.
func dockerManifest(fullName string, image v1.Image) ([]byte, error) {
	manifest, err := image.Manifest()
	if err != nil {
		return nil, err
	}
	blob := func(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }
	entry := tarball.Descriptor{Config: blob(manifest.Config), RepoTags: []string{fullName}}
	for _, layer := range manifest.Layers {
		entry.Layers = append(entry.Layers, blob(layer))
	}
	return json.Marshal(tarball.Manifest{entry})
}

// pack returns a reproducible tar archive of files: it depends only on their names and contents.
func pack(files fs.FS) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			return addFile(w, tar.Header{Name: name + "/", Mode: 0o755}, nil)
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		return addFile(w, tar.Header{Name: name, Mode: 0o644}, content)
	})
	if err == nil {
		err = w.Close()
	}
	return archive.Bytes(), err
}

// addFile adds a file, or a directory if the name ends with a slash.
func addFile(w *tar.Writer, header tar.Header, content []byte) error {
	header.Size = int64(len(content))
	if err := w.WriteHeader(&header); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}
