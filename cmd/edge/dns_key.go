package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"edgecdn/dnsgeo"
)

// dnsKeyCmd manages a zone's DNSSEC key file.
type dnsKeyCmd struct {
	New    dnsKeyNewCmd    `cmd:"" help:"Create a DNSSEC key and print its DS record."`
	List   dnsKeyListCmd   `cmd:"" help:"Show the keys in a file."`
	Use    dnsKeyUseCmd    `cmd:"" help:"Switch the signing key."`
	Remove dnsKeyRemoveCmd `cmd:"" help:"Remove an inactive key from the file."`
}

// Help implements kong.HelpProvider.
func (c *dnsKeyCmd) Help() string {
	return `A zone's dnssec.keys setting names its key file. All keys in the file are published, and one signs. Copy the same file to every DNS server; edge reload rereads it.

To rotate a key without validation failures: run new; wait an hour; publish both DS records in the parent zone; wait for the DS TTL; run use; wait for the zone's longest TTL; run remove; delete the old DS record.

Examples:

  edge dns key new cdn.example.com --file cdn.example.com.keys
  edge dns key list cdn.example.com --file cdn.example.com.keys
  edge dns key use cdn.example.com 12345 --file cdn.example.com.keys
  edge dns key remove cdn.example.com 54321 --file cdn.example.com.keys`
}

// dnsKeyFile holds the arguments that select a zone and its key file.
type dnsKeyFile struct {
	Zone string `arg:"" help:"The zone, such as cdn.example.com."`
	File string `required:"" placeholder:"FILE" help:"The zone's key file."`
}

type dnsKeyNewCmd struct {
	dnsKeyFile
}

// Help implements kong.HelpProvider.
func (c *dnsKeyNewCmd) Help() string {
	return `Creates an ECDSA P-256 key (algorithm 13). The first key in a file signs; later keys are only published until "edge dns key use" selects them. Only the owner can read the file, because it can sign any record in the zone.

Example:

  edge dns key new cdn.example.com --file cdn.example.com.keys`
}

// Run creates a key and prints its DS record.
func (c *dnsKeyNewCmd) Run() error {
	key, err := dnsgeo.AddKey(c.File, c.Zone, time.Now())
	if err != nil {
		return err
	}
	fmt.Println(key.DS())
	return nil
}

type dnsKeyListCmd struct {
	dnsKeyFile
}

// Help implements kong.HelpProvider.
func (c *dnsKeyListCmd) Help() string {
	return `Example:

  edge dns key list cdn.example.com --file cdn.example.com.keys`
}

// Run prints the keys.
func (c *dnsKeyListCmd) Run() error { return c.run(os.Stdout) }

func (c *dnsKeyListCmd) run(stdout io.Writer) error {
	keys, err := dnsgeo.ReadKeys(c.File, c.Zone)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: create it with edge dns key new", err)
	}
	if err != nil {
		return err
	}
	w := newColumns(stdout)
	fmt.Fprintln(w, "TAG\tSIGNS\tCREATED\tDS")
	for _, k := range keys {
		signs := "no"
		if k.Signs {
			signs = "yes"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", k.Tag(), signs, k.Created.UTC().Format(time.DateOnly), k.DS())
	}
	return w.Flush()
}

type dnsKeyUseCmd struct {
	Zone string `arg:"" help:"The zone."`
	Tag  uint16 `arg:"" help:"Tag of the new signing key."`
	File string `required:"" placeholder:"FILE" help:"The zone's key file."`
}

// Help implements kong.HelpProvider.
func (c *dnsKeyUseCmd) Help() string {
	return `"edge dns key list" shows the tags.

Example:

  edge dns key use cdn.example.com 12345 --file cdn.example.com.keys`
}

// Run makes the key the zone's signing key.
func (c *dnsKeyUseCmd) Run() error { return dnsgeo.SetSigningKey(c.File, c.Zone, c.Tag) }

type dnsKeyRemoveCmd struct {
	Zone string `arg:"" help:"The zone."`
	Tag  uint16 `arg:"" help:"Tag of the key to remove."`
	File string `required:"" placeholder:"FILE" help:"The zone's key file."`
}

// Help implements kong.HelpProvider.
func (c *dnsKeyRemoveCmd) Help() string {
	return `Example:

  edge dns key remove cdn.example.com 54321 --file cdn.example.com.keys`
}

// Run removes a key.
func (c *dnsKeyRemoveCmd) Run() error { return dnsgeo.RemoveKey(c.File, c.Zone, c.Tag) }
