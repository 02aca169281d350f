// Command conformance is a server under test for connectconformance. It runs one of the suite's servers
// behind edge.
//
//	conformance [-grpc-web] EDGE SERVER
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"google.golang.org/protobuf/encoding/protowire"
)

// The suite's generated code is internal, so the few protobuf field numbers and enum values that are
// needed are declared here.
const (
	requestProtocol, requestVersion, requestTLS, requestCredentials = 1, 2, 4, 7 // ServerCompatRequest
	responsePort, responseCertificate                               = 2, 3       // ServerCompatResponse
	credentialsCertificate, credentialsKey                          = 1, 2       // TLSCreds

	protocolGRPC, http2 uint64 = 2, 2
)

func main() {
	translate := flag.Bool("grpc-web", false, "have the edge translate gRPC-Web, and the server speak gRPC")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	dir := must(os.MkdirTemp("", "conformance-"))
	defer os.RemoveAll(dir)

	// edge terminates TLS and HTTP/3, so the suite's server uses neither.
	request := read(os.Stdin)
	listen, route, protocol := `http: ["127.0.0.1:0"], https: [], h2c: true`, "", "http/1.1"
	var credentials message
	if request[requestTLS] != nil {
		credentials = parse(request[requestCredentials].([]byte))
		check(os.WriteFile(filepath.Join(dir, "cert.pem"), credentials[credentialsCertificate].([]byte), 0o600))
		check(os.WriteFile(filepath.Join(dir, "key.pem"), credentials[credentialsKey].([]byte), 0o600))
		listen = `http: [], https: ["127.0.0.1:0"], tls: {certificates: [{cert: cert.pem, key: key.pem}]}`
	}
	delete(request, requestTLS)
	delete(request, requestCredentials)
	if *translate {
		request[requestProtocol], route = protocolGRPC, "grpc_web: {}"
	}
	if *translate || request[requestVersion].(uint64) >= http2 {
		request[requestVersion], protocol = http2, "h2"
	}

	server := command(ctx, flag.Arg(1), "-bind", "127.0.0.1")
	in, out := must(server.StdinPipe()), must(server.StdoutPipe())
	check(server.Start())
	write(in, request)
	response := read(out)

	// The suite provokes errors on purpose, and they must not open the circuit breaker.
	check(os.WriteFile(filepath.Join(dir, "edge.yaml"), fmt.Appendf(nil, `
server: {%s}
admin: {listen: "127.0.0.1:0"}
origins: {api: {url: "http://127.0.0.1:%d", protocol: %s, breaker: {off: true}}}
hosts: [{names: ["*"], origin: api, %s}]
`, listen, response[responsePort], protocol, route), 0o600))
	edge := command(ctx, flag.Arg(0), "serve", "--config", "edge.yaml")
	edge.Dir = dir
	logged := must(edge.StderrPipe())
	check(edge.Start())
	response[responsePort], response[responseCertificate] = servingPort(logged), credentials[credentialsCertificate]
	write(os.Stdout, response)
	io.Copy(io.Discard, logged) // until edge exits, which it does when the suite stops this process
}

func command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// servingPort reads edge's log up to the "serving" line, and returns the port in that line.
func servingPort(logged io.Reader) uint64 {
	for lines := bufio.NewScanner(logged); lines.Scan(); {
		var line struct {
			Msg         string
			HTTP, HTTPS []netip.AddrPort
		}
		if json.Unmarshal(lines.Bytes(), &line) != nil {
			log.Print(lines.Text())
		} else if line.Msg == "serving" {
			return uint64(append(line.HTTP, line.HTTPS...)[0].Port())
		}
	}
	panic("the edge did not start")
}

// message is a protobuf message: a map from field numbers to uint64 or []byte values.
type message map[protowire.Number]any

func parse(b []byte) message {
	m := message{}
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if b = b[n:]; kind == protowire.VarintType {
			m[number], n = protowire.ConsumeVarint(b)
		} else {
			m[number], n = protowire.ConsumeBytes(b)
		}
		b = b[n:]
	}
	return m
}

func read(r io.Reader) message {
	var length uint32
	check(binary.Read(r, binary.BigEndian, &length))
	return parse(must(io.ReadAll(io.LimitReader(r, int64(length)))))
}

func write(w io.Writer, m message) {
	var b []byte
	for number, value := range m {
		switch value := value.(type) {
		case uint64:
			b = protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), value)
		case []byte:
			b = protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
		}
	}
	must(w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
