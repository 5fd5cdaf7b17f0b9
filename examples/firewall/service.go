// This file receives the gRPC calls. It leaves each request encoded until a worker is free, because 2,000 empty header
// lines take 12 KB in a message, but 250 KB and most of a millisecond to decode.

package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// requestField is the number of AttributeContext.request.
const requestField = 4

// newServer returns a server for envoy.service.auth.v3.Authorization.
func newServer(f firewall) *grpc.Server {
	check := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		// A CheckRequest has the attributes in field 1, where a BytesValue has its bytes.
		var attributes wrapperspb.BytesValue
		if err := decode(&attributes); err != nil {
			return nil, err
		}
		return f.check(ctx, attributes.GetValue())
	}

	server := grpc.NewServer(grpc.InTapHandle(limitReceiving()))
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: authv3.Authorization_ServiceDesc.ServiceName,
		Methods:     []grpc.MethodDesc{{MethodName: "Check", Handler: check}},
	}, nil)
	return server
}

// decodeWithoutRequest decodes the attributes that a client cannot enlarge.
func decodeWithoutRequest(encoded []byte) (*authv3.AttributeContext, error) {
	var kept []byte
	for len(encoded) > 0 {
		number, _, length := protowire.ConsumeField(encoded)
		if length < 0 {
			return nil, protowire.ParseError(length)
		}
		if number != requestField {
			kept = append(kept, encoded[:length]...)
		}
		encoded = encoded[length:]
	}

	attributes := &authv3.AttributeContext{}
	return attributes, proto.Unmarshal(kept, attributes)
}

// receivedKey is the context key of the function that check calls once the queue counts the message.
type receivedKey struct{}

// limitReceiving enforces receivingBytesMax, because gRPC buffers a whole message before the queue can see it.
func limitReceiving() tap.ServerInHandle {
	var receiving atomic.Int64
	return func(ctx context.Context, info *tap.Info) (context.Context, error) {
		// The proxy always declares the length.
		length, _ := strconv.ParseUint(strings.Join(info.Header.Get("content-length"), ""), 10, 32)
		bytes := int64(length) + callBytes
		// A call must leave room for 16 more of its size, so that smaller calls still fit when large ones do not.
		if receiving.Add(bytes)+16*bytes > receivingBytesMax {
			receiving.Add(-bytes)
			return nil, errors.New("too many calls are arriving")
		}

		received := sync.OnceFunc(func() { receiving.Add(-bytes) })
		context.AfterFunc(ctx, received)
		return context.WithValue(ctx, receivedKey{}, received), nil
	}
}
