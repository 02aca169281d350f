package certs

// client.go is the ACME client, on acmez.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"edgecdn/internal/retryafter"
	"edgecdn/internal/sitefile"
)

const (
	caRequestTimeout = 30 * time.Second
	// pollIntervalMax overrides a longer Retry-After of a pending order, such as ZeroSSL's whole day.
	pollIntervalMax = 30 * time.Second
	// A node starts at most ordersPerWindow orders in orderWindow, so that many names do not flood the CA.
	ordersPerWindow, orderWindow = 10, 10 * time.Second
	// firstOrdersPerWindow of them may be first orders on demand.
	firstOrdersPerWindow = ordersPerWindow / 2
)

// acmeClient implements caClient.
type acmeClient struct {
	node         Node
	log          *slog.Logger
	recentOrders chan struct{} // an element for each order of the last orderWindow
	// recentFirstOrders is the same for first orders on demand, including those that wait for recentOrders.
	recentFirstOrders chan struct{}
}

func newACMEClient(node Node, log *slog.Logger) acmeClient {
	return acmeClient{node, log, make(chan struct{}, ordersPerWindow), make(chan struct{}, firstOrdersPerWindow)}
}

// waitForTurn waits until another order may start.
func (c acmeClient) waitForTurn(ctx context.Context, o *order) error {
	if o.isFirstOnDemand {
		select {
		case c.recentFirstOrders <- struct{}{}:
			defer time.AfterFunc(orderWindow, func() { <-c.recentFirstOrders }) // counted from the start of the order
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	select {
	case c.recentOrders <- struct{}{}:
		time.AfterFunc(orderWindow, func() { <-c.recentOrders })
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// caSession is the client for one operation with the CA. Its requests share a connection, so it must be closed.
type caSession struct {
	*acme.Client
	transport     http.RoundTripper
	close         func()
	fault         *sitefile.Fault
	retryAfter    time.Time // the Retry-After of a 429 or 503 response
	caUnavailable bool      // the last response was a 429 or 5xx
	rateLimited   bool      // the last response was a 429
}

func (c acmeClient) newSession(s *settings) *caSession {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: s.roots}}
	ca := &caSession{transport: transport, close: transport.CloseIdleConnections, fault: s.fault}
	ca.Client = &acme.Client{
		Directory: s.CA, UserAgent: "edge", HTTPClient: &http.Client{Transport: ca, Timeout: caRequestTimeout},
		Logger: slog.New(quieterHandler{c.log.With("from", "acmez").Handler()}),
	}
	return ca
}

// RoundTrip sends a request to the CA and records its availability.
func (ca *caSession) RoundTrip(r *http.Request) (*http.Response, error) {
	if ca.fault != nil {
		return nil, ca.fault.Err
	}
	resp, err := ca.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	status := resp.StatusCode
	delay, hasDelay := retryafter.Parse(resp.Header.Get("Retry-After"), time.Now())
	ca.rateLimited = status == http.StatusTooManyRequests
	ca.caUnavailable = ca.rateLimited || status >= http.StatusInternalServerError
	switch {
	case !hasDelay:
	case status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable:
		ca.retryAfter = time.Now().Add(delay)
	case r.Method == http.MethodPost && delay > pollIntervalMax: // renewal information uses GET
		resp.Header.Set("Retry-After", strconv.Itoa(int(pollIntervalMax.Seconds())))
	}
	return resp, nil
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
		return unavailableError{error: err, retryAt: ca.retryAfter, isRateLimit: ca.rateLimited}
	}
	return err
}

func problemType(err error) string {
	problem, _ := errors.AsType[acme.Problem](err)
	return problem.Type
}

func (c acmeClient) issue(ctx context.Context, o *order) (*record, error) {
	if needsPrivateCA(o.CA, o.name) {
		return nil, errors.New("the name does not qualify for a public certificate: use a certificate file or a private CA")
	}
	ca := c.newSession(o.settings)
	defer ca.close()
	solvers, err := c.solversFor(ctx, o)
	if err != nil {
		return nil, err
	}
	account, err := ca.registerAccount(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := c.waitForTurn(ctx, o); err != nil {
		return nil, err
	}
	// An order that names the certificate it replaces is exempt from some rate limits, but only
	// the account that ordered that certificate may name it (RFC 9773 5).
	replace := o.currentCert != nil && o.currentCert.Account == account.Location
	blocks, err := ca.orderCertificate(ctx, o, solvers, account, replace)
	if replace && orderRefused(err) && ca.retryAfter.IsZero() {
		blocks, err = ca.orderCertificate(ctx, o, solvers, account, false)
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

// solversFor returns the solvers for o, by challenge type.
func (c acmeClient) solversFor(ctx context.Context, o *order) (map[string]acmez.Solver, error) {
	if name := o.txtName(ctx); name != "" {
		return map[string]acmez.Solver{acme.ChallengeTypeDNS01: dnsSolver{c.node.DNS, name, o}}, c.node.DNS.CanPresent(name)
	}
	solvers := map[string]acmez.Solver{}
	plain, secure := c.node.Listeners()
	if slices.ContainsFunc(plain, isTCPAddress) {
		solvers[acme.ChallengeTypeHTTP01] = clusterSolver{o}
	}
	if slices.ContainsFunc(secure, isTCPAddress) {
		solvers[acme.ChallengeTypeTLSALPN01] = clusterSolver{o}
	}
	return solvers, nil
}

func isTCPAddress(address string) bool {
	_, err := netip.ParseAddrPort(address)
	return err == nil
}

// clusterSolver solves HTTP-01 and TLS-ALPN-01 challenges by sending them to all nodes.
type clusterSolver struct{ order *order }

func (s clusterSolver) Present(ctx context.Context, c acme.Challenge) error {
	err := s.order.announceChallenge(ctx, challenge{Type: c.Type, Name: c.Identifier.Value, Response: c.KeyAuthorization})
	if err == nil {
		s.order.failedValidations++
	}
	return err
}

func (s clusterSolver) CleanUp(ctx context.Context, c acme.Challenge) error {
	return s.order.announceChallenge(context.WithoutCancel(ctx), challenge{Type: c.Type, Name: c.Identifier.Value, Response: c.KeyAuthorization, Done: true})
}

// orderCertificate places one order for a new key, and returns key and chain in PEM.
func (ca *caSession) orderCertificate(ctx context.Context, o *order, solvers map[string]acmez.Solver, account acme.Account, replace bool) ([]byte, error) {
	private, keyPEM, err := generateKey()
	if err != nil {
		return nil, err
	}
	csr, err := acmez.NewCSR(private, []string{o.name})
	if err != nil {
		return nil, err
	}
	params, err := acmez.OrderParametersFromCSR(account, csr)
	if err != nil {
		return nil, err
	}
	if replace {
		params.Replaces = o.currentCert.certificate.Leaf
	}
	chains, err := (&acmez.Client{Client: ca.Client, ChallengeSolvers: solvers}).ObtainCertificate(ctx, params)
	switch {
	case err == nil && len(chains) == 0:
		return nil, errors.New("the CA sent no certificate")
	case err == nil:
		o.failedValidations = 0
		return joinLines(keyPEM, chains[0].ChainPEM), nil
	case strings.Contains(err.Error(), "finalizing order") || strings.Contains(err.Error(), "downloading certificate chain"):
		o.failedValidations = max(o.failedValidations-1, 0) // the last challenge succeeded
	}
	return nil, err
}

func (c acmeClient) renewalInfo(ctx context.Context, s *settings, r *record) (acme.RenewalInfo, error) {
	ca := c.newSession(s)
	defer ca.close()
	return ca.GetRenewalInfo(ctx, r.certificate.Leaf)
}

func (c acmeClient) revoke(ctx context.Context, s *settings, r *record) error {
	ca := c.newSession(s)
	defer ca.close()
	err := ca.RevokeCertificate(ctx, acme.Account{}, r.certificate.Leaf, r.signer, acme.ReasonKeyCompromise)
	if err == nil || problemType(err) == acme.ProblemTypeAlreadyRevoked {
		return nil
	}
	return ca.simplifyError(err)
}

func (c acmeClient) deactivate(ctx context.Context, s *settings, r *record) error {
	ca := c.newSession(s)
	defer ca.close()
	account, err := ca.GetAccount(ctx, acme.Account{PrivateKey: r.signer})
	if err == nil {
		_, err = ca.UpdateAccount(ctx, acme.Account{PrivateKey: r.signer, Location: account.Location, Status: acme.StatusDeactivated})
	}
	if kind := problemType(err); err == nil || kind == acme.ProblemTypeAccountDoesNotExist || kind == acme.ProblemTypeUnauthorized {
		return nil // deactivated now, never registered, or deactivated before
	}
	return ca.simplifyError(err)
}
