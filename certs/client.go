package certs

// client.go is the ACME client. certmagic places the orders. Account management and revocation with a
// certificate's own key use acmez, the library that certmagic is built on.

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap"
	"go.uber.org/zap/exp/zapslog"
)

// acmeClient implements caClient.
type acmeClient struct {
	node Node
	log  *slog.Logger
}

// caSession is the client for one operation with the CA.
type caSession struct {
	*acme.Client
	log           *zap.Logger
	retryAfter    time.Time // the Retry-After of a 429 or 503 response
	caUnavailable bool      // the last response was a 429 or 5xx
}

func (c acmeClient) newSession(s *settings) *caSession {
	ca := new(caSession)
	core := zapCore{c.log.With("from", "certmagic"), ca.recordResponse}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: s.roots}, DisableKeepAlives: true}
	ca.log = zap.New(core)
	ca.Client = &acme.Client{Directory: s.CA, Logger: slog.New(zapslog.NewHandler(core)), HTTPClient: &http.Client{Transport: transport, Timeout: certmagic.HTTPTimeout}}
	return ca
}

func (ca *caSession) recordResponse(status int, header http.Header) {
	ca.caUnavailable = status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
	if status != http.StatusTooManyRequests && status != http.StatusServiceUnavailable {
		return
	}
	if seconds, err := strconv.ParseUint(header.Get("Retry-After"), 10, 32); err == nil {
		ca.retryAfter = time.Now().Add(time.Duration(seconds) * time.Second)
	} else if date, err := http.ParseTime(header.Get("Retry-After")); err == nil {
		ca.retryAfter = date
	}
}

// simplifyError reduces err to the CA's problem report, if any. It returns an unavailableError if the
// CA is unreachable, failing or rate limiting.
func (ca *caSession) simplifyError(err error) error {
	if err == nil {
		return nil
	}
	_, unreachable := errors.AsType[*url.Error](err)
	if problem, ok := errors.AsType[acme.Problem](err); ok {
		problem.Type = strings.TrimPrefix(problem.Type, acme.ProblemTypeNamespace)
		err = fmt.Errorf("the CA reports: %.700s", problem.Error())
	}
	if unreachable || ca.caUnavailable || !ca.retryAfter.IsZero() {
		return unavailableError{err, ca.retryAfter}
	}
	return err
}

func problemType(err error) string {
	problem, _ := errors.AsType[acme.Problem](err)
	return problem.Type
}

func (c acmeClient) issue(ctx context.Context, o *order) (*record, error) {
	ca := c.newSession(o.settings)
	issuer, err := c.issuerFor(ctx, o)
	if err != nil {
		return nil, err
	}
	account, err := ca.registerAccount(ctx, o)
	if err != nil {
		return nil, err
	}
	// An order that names the certificate it replaces is exempt from some rate limits, but only
	// the account that ordered that certificate may name it (RFC 9773 5).
	replace := o.currentCert != nil && o.currentCert.Account == account.Location
	blocks, err := ca.orderCertificate(ctx, o, issuer, account, replace)
	if replace && orderRefused(err) && ca.retryAfter.IsZero() {
		blocks, err = ca.orderCertificate(ctx, o, issuer, account, false)
	}
	if err != nil {
		return nil, ca.simplifyError(err)
	}
	return o.issuedRecord(account.Location, blocks)
}

// registerAccount returns the CA's account for o's account key, and creates it if necessary.
func (ca *caSession) registerAccount(ctx context.Context, o *order) (account acme.Account, err error) {
	request := acme.Account{PrivateKey: o.account.signer, TermsOfServiceAgreed: true}
	if o.Email != "" {
		request.Contact = []string{"mailto:" + o.Email}
	}
	if o.externalAccount == nil {
		account, err = ca.NewAccount(ctx, request)
	} else if account, err = ca.GetAccount(ctx, acme.Account{PrivateKey: request.PrivateKey}); problemType(err) == acme.ProblemTypeAccountDoesNotExist {
		// A binding key may be single-use, so it is sent only to create an account.
		return ca.registerWithEAB(ctx, o, request)
	}
	switch kind := problemType(err); {
	case kind == acme.ProblemTypeUnauthorized, err == nil && account.Status != acme.StatusValid:
		return account, errors.Join(errAccountClosed, err)
	case kind == acme.ProblemTypeExternalAccountRequired:
		o.addHint("this CA requires external account binding: set acme.eab")
	}
	return account, ca.simplifyError(err)
}

// registerWithEAB creates an account with external account binding. A refusal is caused by the binding,
// so it does not trigger a replacement of the account key.
func (ca *caSession) registerWithEAB(ctx context.Context, o *order, account acme.Account) (acme.Account, error) {
	err := account.SetExternalAccountBinding(ctx, ca.Client, *o.externalAccount)
	if err == nil {
		account, err = ca.NewAccount(ctx, account)
	}
	if err != nil {
		o.addHint("check acme.eab: some CAs accept a key only once, or only for some days")
	}
	return account, ca.simplifyError(err)
}

// orderRefused reports whether the CA refused to create the order, other than for a rate limit.
func orderRefused(err error) bool {
	kind := problemType(err)
	return kind != "" && kind != acme.ProblemTypeRateLimited && strings.Contains(err.Error(), "creating new order")
}

// issuerFor returns an issuer configured with the challenge types for o.
func (c acmeClient) issuerFor(ctx context.Context, o *order) (certmagic.ACMEIssuer, error) {
	issuer := certmagic.ACMEIssuer{CA: o.CA, Email: o.Email, Agreed: true, TrustedRoots: o.roots, HTTPProxy: proxyWithoutKeepAlive}
	if name := o.txtName(ctx); name != "" {
		issuer.DNS01Solver = dnsSolver{c.node.DNS, name, o}
		return issuer, c.node.DNS.CanPresent(name)
	}
	// certmagic tries to listen at these addresses, finds them in use, and leaves the challenge to us.
	plain, secure := c.node.Listeners()
	web, alpn := firstTCPAddress(plain), firstTCPAddress(secure)
	issuer.AltHTTPPort, issuer.DisableHTTPChallenge = int(web.Port()), !web.IsValid()
	issuer.AltTLSALPNPort, issuer.DisableTLSALPNChallenge = int(alpn.Port()), !alpn.IsValid()
	if host := cmp.Or(web, alpn).Addr(); host.IsValid() && !host.IsUnspecified() && host == cmp.Or(alpn, web).Addr() {
		issuer.ListenHost = host.String()
	}
	return issuer, nil
}

// proxyWithoutKeepAlive is a Proxy function that also disables keep-alive. It is the only hook into the
// transport that certmagic creates for each issuer, which never closes idle connections. Without it,
// every order would leak one.
func proxyWithoutKeepAlive(r *http.Request) (*url.URL, error) {
	r.Close = true
	return http.ProxyFromEnvironment(r)
}

func firstTCPAddress(addresses []string) netip.AddrPort {
	for _, address := range addresses {
		if parsed, err := netip.ParseAddrPort(address); err == nil {
			return parsed
		}
	}
	return netip.AddrPort{}
}

// orderCertificate runs certmagic once and returns key and chain in PEM. certmagic's Sync calls may
// prompt on standard input, and its Async calls retry for 30 days, so the first failure cancels the
// call.
func (ca *caSession) orderCertificate(ctx context.Context, o *order, issuer certmagic.ACMEIssuer, account acme.Account, replace bool) (blocks []byte, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slots := map[string][]byte{storageAccountKey: o.account.pem}
	slots[storageAccount], _ = json.Marshal(account) // cannot fail
	var config *certmagic.Config
	cache := certmagic.NewCache(certmagic.CacheOptions{Logger: ca.log, GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil }})
	defer cache.Stop()
	announce := func(ctx context.Context, c challenge) error {
		err := o.announceChallenge(ctx, c)
		if err == nil && !c.Done {
			o.failedValidations++
		}
		return err
	}
	config = certmagic.New(cache, certmagic.Config{
		Storage: &memStorage{entries: slots, announceChallenge: announce}, DisableStorageCheck: true, Logger: zap.NewNop(),
		OnEvent: func(_ context.Context, event string, data map[string]any) error {
			if cause, _ := data["error"].(error); event == "cert_failed" {
				cancel(cause)
			}
			return nil
		},
	})
	issuer.Logger = ca.log
	config.Issuers = []certmagic.Issuer{certmagic.NewACMEIssuer(config, issuer)}
	if replace {
		slots[storagePrivateKey], slots[storageChain] = o.currentCert.pem, o.currentCert.pem
		slots[storageMetadata], _ = json.Marshal(certmagicMetadata{[]string{o.name}, acme.Certificate{CA: o.CA}}) // cannot fail
		err = config.RenewCertAsync(ctx, o.name, true)
	} else {
		err = config.ObtainCertAsync(ctx, o.name)
	}
	if err == nil {
		o.failedValidations = 0
		return joinLines(slots[storagePrivateKey], slots[storageChain]), nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if strings.Contains(err.Error(), "finalizing order") || strings.Contains(err.Error(), "downloading certificate chain") {
		o.failedValidations = max(o.failedValidations-1, 0) // the last challenge succeeded
	}
	return nil, err
}

func (c acmeClient) renewalInfo(ctx context.Context, s *settings, r *record) (acme.RenewalInfo, error) {
	return c.newSession(s).GetRenewalInfo(ctx, r.certificate.Leaf)
}

func (c acmeClient) revoke(ctx context.Context, s *settings, r *record) error {
	ca := c.newSession(s)
	err := ca.RevokeCertificate(ctx, acme.Account{}, r.certificate.Leaf, r.signer, acme.ReasonKeyCompromise)
	if err == nil || problemType(err) == acme.ProblemTypeAlreadyRevoked {
		return nil
	}
	return ca.simplifyError(err)
}

func (c acmeClient) deactivate(ctx context.Context, s *settings, r *record) error {
	ca := c.newSession(s)
	account, err := ca.GetAccount(ctx, acme.Account{PrivateKey: r.signer})
	if err == nil {
		_, err = ca.UpdateAccount(ctx, acme.Account{PrivateKey: r.signer, Location: account.Location, Status: acme.StatusDeactivated})
	}
	if kind := problemType(err); err == nil || kind == acme.ProblemTypeAccountDoesNotExist || kind == acme.ProblemTypeUnauthorized {
		return nil // deactivated now, never registered, or deactivated before
	}
	return ca.simplifyError(err)
}
