// Command image writes edge's container image from finished binaries, without a daemon.
//
//	go -C tools run ./image -tag edge:1 -output ARCHIVE AMD64_BINARY ARM64_BINARY
//
// The output is an OCI archive with one image per binary. The same inputs give the same bytes.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	var in inputs
	flags := flag.NewFlagSet("image", flag.ExitOnError)
	flags.StringVar(&in.source, "source", "..", "edge's source `directory`")
	flags.StringVar(&in.certificates, "certificates", "/etc/ssl/certs/ca-certificates.crt", "`file` with the CA certificates")
	flags.StringVar(&in.version, "version", "dev", "the version `label`")
	epoch := flags.Int64("time", 0, "the time of the image and its files, in `seconds` since 1970")
	tagText := flags.String("tag", "edge:dev", "the image's `name`")
	output := flags.String("output", "", "the archive's `file`")
	_ = flags.Parse(args) // exits on an error
	if *output == "" || flags.NArg() == 0 {
		return errors.New("pass -output and one binary per architecture")
	}
	in.created = time.Unix(*epoch, 0).UTC()
	tag, err := name.NewTag(*tagText)
	if err != nil {
		return err
	}
	var images []v1.Image
	for _, binary := range flags.Args() {
		image, err := in.image(binary)
		if err != nil {
			return err
		}
		images = append(images, image)
	}
	return writeArchive(*output, tag, images)
}
