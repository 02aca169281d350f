package main

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"edgecdn/internal/target"
	"edgecdn/request/access/signedurl"
)

// signCmd creates signed links.
type signCmd struct {
	URL        *url.URL      `arg:"" help:"The public URL, with its scheme."`
	SecretFile string        `required:"" placeholder:"FILE" help:"The file in access.signed.secret_file. Its first secret is used."`
	For        time.Duration `xor:"expiry" required:"" placeholder:"DURATION" help:"How long the link is valid, such as 4h."`
	Expires    int64         `xor:"expiry" required:"" placeholder:"SECONDS" help:"The expiry as a Unix time."`
	Folder     *url.URL      `placeholder:"PATH" help:"Create a token for all files below this folder, for signature: path."`
	Prefix     string        `placeholder:"PATH" help:"The value of access.signed.prefix. Default: /t."`
}

// Help implements kong.HelpProvider.
func (c *signCmd) Help() string {
	return `Prints a link for access.signed with the default text, hash and parameters. It needs no running node.

Examples:

  edge sign https://files.example.com/report.pdf --secret-file links.secret --for 1h
  edge sign https://video.example.com/films/42/master.m3u8 --folder /films/42/ --secret-file links.secret --for 4h`
}

// Run prints the link.
func (c *signCmd) Run() (err error) {
	cfg := signedurl.Config{SecretFile: c.SecretFile, Prefix: c.Prefix}
	r := signedurl.Request{Host: strings.ToLower(c.URL.Host), Target: target.Canonical(c.URL.RequestURI())}
	if c.Folder != nil {
		cfg.Signature, r.Token.Folder = signedurl.InPath, target.Canonical(strings.TrimSuffix(c.Folder.EscapedPath(), "/")+"/")
	}
	cfg.Validate(func(key, format string, args ...any) { err = fmt.Errorf(key[1:]+" "+format, args...) })
	expiry := time.Unix(c.Expires, 0)
	switch {
	case c.URL.Scheme == "" || r.Host == "":
		err = errors.New("the URL needs a scheme and a host, as in https://example.com/a.pdf")
	case c.Folder != nil && c.Folder.Path == "":
		err = errors.New("--folder is empty: pass / to open the whole host")
	case c.For > 0:
		expiry = time.Now().Add(c.For)
	case c.Expires <= 0:
		err = errors.New("--for or --expires must be positive")
	}
	if err != nil {
		return codedError{fmt.Errorf("sign: %w", err), exitUsage}
	}
	signer, err := signedurl.Load(&cfg)
	if err != nil {
		return fmt.Errorf("sign: %w", err)
	}
	if c.Folder != nil { // renews a link
		_, r.Target = signedurl.CutToken(r.Target, []string{signer.Prefix()})
	}
	signed, err := signer.Sign(r, expiry)
	if err != nil {
		return codedError{fmt.Errorf("sign: %w", err), exitUsage}
	}
	_, err = fmt.Println(c.URL.Scheme + "://" + r.Host + signed)
	return err
}
