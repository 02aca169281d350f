// Command grpcinterop is grpc-go's interop server and client for the end-to-end tests. It is
// a module of its own, so that edge does not depend on gRPC.
//
//	grpcinterop server http|https
//	grpcinterop client ADDRESS CA_FILE CASE...    (CA_FILE "" is h2c)
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/interop"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"
)

func main() {
	if os.Args[1] == "server" {
		log.Fatal(serve(os.Args[2] == "https"))
	}
	security := insecure.NewCredentials()
	if ca := os.Args[3]; ca != "" {
		security = must(credentials.NewClientTLSFromFile(ca, ""))
	}
	conn := must(grpc.NewClient(os.Args[2], grpc.WithTransportCredentials(security), grpc.WithNoProxy()))
	c := client{pb.NewTestServiceClient(conn), conn}
	cases := map[string]func(context.Context){
		"interop": c.interop, "early_status": c.earlyStatus, "long_upload": c.longUpload, "many_calls": c.manyCalls,
		"deadline": c.deadline, "unavailable": c.unavailable, "watch": c.watch, "late_message": c.lateMessage,
	}
	for _, name := range os.Args[4:] {
		start := time.Now()
		cases[name](context.Background())
		fmt.Println(name, time.Since(start))
	}
}

func must[T any](value T, err error) T {
	want(codes.OK, err)
	return value
}

func want(code codes.Code, err error) {
	if status.Code(err) != code {
		log.Panicf("got %v, want %v", err, code)
	}
}

func serve(secure bool) error {
	security := insecure.NewCredentials()
	if secure {
		lender := httptest.NewTLSServer(nil) // started only to get a certificate
		lender.Close()
		security = credentials.NewServerTLSFromCert(&lender.TLS.Certificates[0])
	}
	server, healthy := grpc.NewServer(grpc.Creds(security)), health.NewServer()
	pb.RegisterTestServiceServer(server, interop.NewTestServer())
	healthpb.RegisterHealthServer(server, healthy)
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "Control", Streams: []grpc.StreamDesc{
		{StreamName: "Sleep", Handler: func(_ any, s grpc.ServerStream) error {
			<-s.Context().Done()
			fmt.Println("the sleeping call was cancelled")
			return s.Context().Err()
		}},
		{StreamName: "Unhealthy", Handler: func(_ any, s grpc.ServerStream) error {
			healthy.Shutdown()
			return s.SendMsg(&pb.Empty{})
		}},
	}}, nil)
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port, "is the port")
	return server.Serve(listener)
}

type client struct {
	pb.TestServiceClient
	conn *grpc.ClientConn
}

// interop runs the 14 cases of grpc-go's interop client that need no credentials.
func (c client) interop(ctx context.Context) {
	for _, run := range []func(context.Context, pb.TestServiceClient, ...grpc.CallOption){
		interop.DoEmptyUnaryCall, interop.DoLargeUnaryCall, interop.DoClientStreaming, interop.DoServerStreaming,
		interop.DoPingPong, interop.DoEmptyStream, interop.DoTimeoutOnSleepingServer, interop.DoCancelAfterBegin,
		interop.DoCancelAfterFirstResponse, interop.DoStatusCodeAndMessage, interop.DoSpecialStatusMessage, interop.DoCustomMetadata,
	} {
		run(ctx, c)
	}
	interop.DoUnimplementedMethod(ctx, c.conn)
	interop.DoUnimplementedService(ctx, pb.NewUnimplementedServiceClient(c.conn))
}

// earlyStatus makes the server end a call while the client's side is still open.
func (c client) earlyStatus(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	stream := must(c.FullDuplexCall(ctx))
	want(codes.OK, stream.Send(&pb.StreamingOutputCallRequest{ResponseStatus: &pb.EchoStatus{Code: int32(codes.FailedPrecondition)}}))
	_, err := stream.Recv()
	want(codes.FailedPrecondition, err)
}

func (c client) longUpload(ctx context.Context) {
	const total, each = 200 << 20, 64 << 10
	stream, message := must(c.StreamingInputCall(ctx)), &pb.StreamingInputCallRequest{Payload: &pb.Payload{Body: make([]byte, each)}}
	for range total / each {
		want(codes.OK, stream.Send(message))
	}
	if got := must(stream.CloseAndRecv()).AggregatedPayloadSize; got != total {
		log.Panicf("%d of %d bytes arrived", got, total)
	}
}

// manyCalls makes grpc-go send thousands of PING frames, which must not count as a flood.
func (c client) manyCalls(ctx context.Context) {
	stream := must(c.FullDuplexCall(ctx))
	for range 2000 {
		must(c.EmptyCall(ctx, &pb.Empty{}))
		want(codes.OK, stream.Send(&pb.StreamingOutputCallRequest{ResponseParameters: []*pb.ResponseParameters{{Size: 1}}}))
		must(stream.Recv())
	}
}

func (c client) deadline(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	want(codes.DeadlineExceeded, c.conn.Invoke(ctx, "/Control/Sleep", &pb.Empty{}, &pb.Empty{}))
}

func (c client) unavailable(ctx context.Context) {
	_, err := c.EmptyCall(ctx, &pb.Empty{})
	if want(codes.Unavailable, err); !strings.HasPrefix(status.Convert(err).Message(), "the call to the origin failed: ") {
		log.Panicf("no reason in %v", err)
	}
}

func (c client) watch(ctx context.Context) {
	stream := must(healthpb.NewHealthClient(c.conn).Watch(ctx, &healthpb.HealthCheckRequest{}))
	must(stream.Recv())
	<-time.After(3 * time.Minute)
	want(codes.OK, c.conn.Invoke(ctx, "/Control/Unhealthy", &pb.Empty{}, &pb.Empty{}))
	if got := must(stream.Recv()).Status; got != healthpb.HealthCheckResponse_NOT_SERVING {
		log.Panicf("health is %v", got)
	}
}

func (c client) lateMessage(ctx context.Context) {
	request := &pb.StreamingOutputCallRequest{ResponseParameters: []*pb.ResponseParameters{{Size: 1, IntervalUs: 35e6}}}
	must(must(c.StreamingOutputCall(ctx, request)).Recv())
}
