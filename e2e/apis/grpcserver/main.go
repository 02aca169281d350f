// Command grpcserver is a grpc-go server for the gRPC-Web client in
// testdata/npm/apis. Its argument is the address to listen on.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening")
	said := make(chat, 1)
	log.Fatal(grpc.NewServer(grpc.UnknownServiceHandler(said.handle)).Serve(listener))
}

// chat passes the messages of Say calls to the Listen call.
type chat chan *wrapperspb.StringValue

func (said chat) handle(_ any, call grpc.ServerStream) error {
	text := new(wrapperspb.StringValue)
	if err := call.RecvMsg(text); err != nil {
		return err
	}
	switch method, _ := grpc.MethodFromServerStream(call); path.Base(method) {
	case "Say":
		said <- text
		call.SetHeader(metadata.MD{"x-user": metadata.ValueFromIncomingContext(call.Context(), "x-user")})
		call.SetTrailer(metadata.Pairs("x-cost", "7"))
		return call.SendMsg(text)
	case "Listen":
		for ; text.Value != "end"; text = <-said {
			if err := call.SendMsg(text); err != nil {
				return err
			}
		}
		return nil
	}
	failure, err := status.New(codes.FailedPrecondition, "zu früh").WithDetails(text)
	if err != nil {
		return err
	}
	return failure.Err()
}
