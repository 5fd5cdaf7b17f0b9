// Command firewall inspects requests with Coraza and the OWASP Core Rule Set. It is an external authorization service
// that implements envoy.service.auth.v3.Authorization.
package main

import (
	"context"
	"errors"
	"flag"
	"hash/maphash"
	"log"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	coreruleset "github.com/corazawaf/coraza-coreruleset/v4"
	"github.com/corazawaf/coraza/v3"
	"github.com/corazawaf/coraza/v3/types"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

type firewall struct {
	waf     coraza.WAF
	clients *clientQueues
}

// Check admits a request unless a rule interrupts it. After an error, the proxy returns 500.
func (f firewall) Check(ctx context.Context, check *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	attributes := check.GetAttributes()
	release, err := f.clients.acquire(ctx, attributes.GetSource().GetAddress().GetSocketAddress().GetAddress())
	if err != nil {
		return nil, err
	}
	defer release()

	tx := f.waf.NewTransactionWithID(attributes.GetRequest().GetHttp().GetId())
	defer tx.Close()
	defer tx.ProcessLogging()

	interruption, err := inspect(tx, attributes)
	if err != nil {
		return nil, err
	}
	if interruption == nil {
		return &authv3.CheckResponse{Status: &status.Status{Code: int32(codes.OK)}}, nil
	}

	code := typev3.StatusCode_Forbidden
	if interruption.Status >= 400 {
		code = typev3.StatusCode(interruption.Status)
	}
	denied := &authv3.DeniedHttpResponse{Status: &typev3.HttpStatus{Code: code}}
	return &authv3.CheckResponse{
		Status:       &status.Status{Code: int32(codes.PermissionDenied)},
		HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: denied},
	}, nil
}

// inspect runs the two request phases.
func inspect(tx types.Transaction, attributes *authv3.AttributeContext) (*types.Interruption, error) {
	client := attributes.GetSource().GetAddress().GetSocketAddress()
	server := attributes.GetDestination().GetAddress().GetSocketAddress()
	tx.ProcessConnection(client.GetAddress(), int(client.GetPortValue()), server.GetAddress(), int(server.GetPortValue()))

	request := attributes.GetRequest().GetHttp()
	tx.ProcessURI(request.GetPath(), request.GetMethod(), request.GetProtocol())
	tx.SetServerName(request.GetHost())
	tx.AddRequestHeader("Host", request.GetHost())
	for name, value := range request.GetHeaders() {
		if !strings.HasPrefix(name, ":") {
			tx.AddRequestHeader(name, value)
		}
	}
	// The values above join the lines of a repeated header, but a backend may also read each on its own.
	for _, line := range request.GetHeaderMap().GetHeaders() {
		if value := string(line.GetRawValue()); value != request.GetHeaders()[line.GetKey()] {
			tx.AddRequestHeader(line.GetKey(), value)
		}
	}
	// The proxy sends the size instead of the framing headers, which the rules expect.
	if request.GetSize() < 0 {
		tx.AddRequestHeader("Transfer-Encoding", "chunked")
	} else {
		tx.AddRequestHeader("Content-Length", strconv.FormatInt(request.GetSize(), 10))
	}
	if interruption := tx.ProcessRequestHeaders(); interruption != nil {
		return interruption, nil
	}

	if interruption, _, err := tx.WriteRequestBody(request.GetRawBody()); interruption != nil || err != nil {
		return interruption, err
	}
	return tx.ProcessRequestBody()
}

// waitingMax limits the memory that the requests of one client hold.
const waitingMax = 256

// clientQueues lets each client run one inspection at a time. An inspection can take a second of CPU time and cannot be
// cancelled, so a burst from one client would otherwise make the requests of all others time out.
type clientQueues struct {
	seed maphash.Seed
	// Clients with the same hash share a queue.
	queues [4096]struct{ waiting, running chan struct{} }
}

func newClientQueues() *clientQueues {
	all := &clientQueues{seed: maphash.MakeSeed()}
	for i := range all.queues {
		all.queues[i].waiting = make(chan struct{}, waitingMax)
		all.queues[i].running = make(chan struct{}, 1)
	}
	return all
}

// acquire waits until the client has no inspection running, or the proxy has cancelled the call. After a success, the
// caller must call release.
func (all *clientQueues) acquire(ctx context.Context, address string) (release func(), err error) {
	queue := &all.queues[maphash.Comparable(all.seed, clientOf(address))%uint64(len(all.queues))]
	select {
	case queue.waiting <- struct{}{}:
		defer func() { <-queue.waiting }()
	default:
		return nil, errors.New("too many requests from this client")
	}

	select {
	case queue.running <- struct{}{}:
		return func() { <-queue.running }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// clientOf returns an IPv4 address, or the /64 of an IPv6 address.
func clientOf(address string) netip.Prefix {
	ip, _ := netip.ParseAddr(address)
	prefix, _ := ip.Prefix(min(ip.BitLen(), 64))
	return prefix
}

func main() {
	address := flag.String("listen", ":9001", "the address to listen on")
	path := flag.String("rules", "rules.conf", "the file with the SecLang directives")
	flag.Parse()

	rules, err := os.ReadFile(*path)
	if err != nil {
		log.Fatalf("failed to read the rules: %v", err)
	}
	config := coraza.NewWAFConfig().WithRootFS(coreruleset.FS).WithDirectives(string(rules))
	// The matched data is left out, because it may be a credential.
	waf, err := coraza.NewWAF(config.WithErrorCallback(func(match types.MatchedRule) {
		log.Printf("request=%q client=%s rule=%d message=%q", match.TransactionID(), match.ClientIPAddress(), match.Rule().ID(), match.Message())
	}))
	if err != nil {
		log.Fatalf("failed to load %s: %v", *path, err)
	}

	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatalf("failed to listen: %v", err)
	}
	server := grpc.NewServer()
	authv3.RegisterAuthorizationServer(server, firewall{waf, newClientQueues()})
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, server.GracefulStop)
	if err := server.Serve(listener); err != nil {
		log.Fatalf("failed to serve: %v", err)
	}
}
