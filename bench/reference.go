package main

// reference.go is the baseline server, built only on the standard library and quic-go. It serves bodies
// of the same sizes from memory with net/http and http3.Server, and forwards other requests with
// httputil.ReverseProxy.

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quic-go/quic-go/http3"
	"golang.org/x/sync/errgroup"

	"edgecdn/internal/unit"
)

const referenceBodyMax = 16 * unit.MiB

// serveReference serves /video/SIZE.bin and proxies all other paths to originURL, until ctx is done.
// addresses has two comma-separated addresses: one for plain HTTP, and one for TLS and QUIC.
func serveReference(ctx context.Context, addresses, dir, originURL string) error {
	addrs := strings.Split(addresses, ",")
	if len(addrs) != 2 {
		return fmt.Errorf("-reference: want two addresses, not %q", addresses)
	}
	plainAddr, tlsAddr := addrs[0], addrs[1]
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		return err
	}
	origin, err := url.Parse(originURL)
	if err != nil {
		return err
	}
	handler := referenceHandler(origin)
	config := &tls.Config{Certificates: []tls.Certificate{cert}}
	plainServer, tlsServer := &http.Server{Handler: handler}, &http.Server{Handler: handler, TLSConfig: config}
	h3Server := &http3.Server{Handler: handler, TLSConfig: http3.ConfigureTLSConfig(config)}
	packets, err := net.ListenPacket("udp", tlsAddr)
	if err != nil {
		return err
	}
	defer packets.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return serveOn(plainAddr, plainServer.Serve) })
	group.Go(func() error {
		return serveOn(tlsAddr, func(ln net.Listener) error { return tlsServer.ServeTLS(ln, "", "") })
	})
	group.Go(func() error { return h3Server.Serve(packets) })
	group.Go(func() error {
		<-ctx.Done()
		plainServer.Close()
		tlsServer.Close()
		return h3Server.Close()
	})
	return group.Wait()
}

func serveOn(address string, serve func(net.Listener) error) error {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return serve(ln)
}

func referenceHandler(origin *url.URL) http.Handler {
	body := make([]byte, referenceBodyMax)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(origin) },
		Transport: &http.Transport{
			MaxIdleConnsPerHost: 64, ForceAttemptHTTP2: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // the origin's certificate is self-signed
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, ok := strings.CutPrefix(r.URL.Path, "/video/")
		if !ok {
			proxy.ServeHTTP(w, r)
			return
		}
		var size unit.Bytes
		if err := size.UnmarshalText([]byte(strings.TrimSuffix(text, ".bin"))); err != nil || size > referenceBodyMax {
			http.Error(w, fmt.Sprintf("no such body: %q", r.URL.Path), http.StatusNotFound)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Length", strconv.FormatInt(int64(size), 10))
		h.Set("Cache-Control", "public, max-age=3600")
		h.Set("Etag", `"pattern"`)
		h.Set("Age", "1")
		w.Write(body[:size])
	})
}
