// Command firewall inspects requests with Coraza and the OWASP Core Rule Set. It is an external authorization service
// that implements envoy.service.auth.v3.Authorization.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	coreruleset "github.com/corazawaf/coraza-coreruleset/v4"
	"github.com/corazawaf/coraza/v3"
	"github.com/corazawaf/coraza/v3/debuglog"
	"github.com/corazawaf/coraza/v3/types"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

// These limits keep the process within the memory limit in firewall.yaml.
const (
	// receivingBytesMax limits the calls that have not reached the queue yet.
	receivingBytesMax = 64 << 20
	// queueBytesMax limits the calls that wait or are being inspected.
	queueBytesMax = 64 << 20
	// callBytes is an estimate of what a call holds besides its message. The proxy opens a connection for each.
	callBytes = 32 << 10
	// workersMax limits the running inspections, and pausedMax the paused ones. A crafted one can hold 15 MiB or more.
	workersMax = 4
	pausedMax  = 8
)

const (
	// timeSlice is how long an inspection keeps its worker. A crafted request can take seconds, so without pauses a few
	// clients could occupy all workers.
	timeSlice = 250 * time.Millisecond
	// graceTime is more than the largest ordinary request needs. Until then, an inspection's time does not put it behind
	// the other clients of its namespace. Otherwise the requests of a burst would take turns, and all time out together.
	graceTime = 1500 * time.Millisecond
	// penaltyPerByte lets the small requests of a recent client go before a burst of large ones from new clients.
	penaltyPerByte = 1500 * time.Nanosecond
)

type firewall struct {
	waf   coraza.WAF
	queue *queue
}

// check admits the request of an encoded AttributeContext, unless a rule interrupts it. After an error, the proxy
// returns 500.
func (f firewall) check(ctx context.Context, encoded []byte) (*authv3.CheckResponse, error) {
	caller, err := decodeWithoutRequest(encoded)
	if err != nil {
		return nil, err
	}
	call := newCall(caller, len(encoded))
	f.queue.add(call)
	defer f.queue.finish(call)
	ctx.Value(receivedKey{}).(func())()

	interruption, err := f.inspectInSlices(ctx, call, encoded)
	switch {
	case errors.Is(err, errQueueFull):
		return deny(typev3.StatusCode_ServiceUnavailable), nil
	case err != nil:
		return nil, err
	case interruption == nil:
		return &authv3.CheckResponse{Status: &status.Status{Code: int32(codes.OK)}}, nil
	case interruption.Status < 400:
		return deny(typev3.StatusCode_Forbidden), nil
	default:
		return deny(typev3.StatusCode(interruption.Status)), nil
	}
}

// inspectInSlices inspects the request of a queued call, and waits for a worker before each time slice.
func (f firewall) inspectInSlices(ctx context.Context, call *call, encoded []byte) (*types.Interruption, error) {
	if err := call.wait(ctx); err != nil {
		return nil, err
	}
	attributes := &authv3.AttributeContext{}
	if err := proto.Unmarshal(encoded, attributes); err != nil {
		return nil, err
	}
	tx := f.waf.NewTransactionWithID(attributes.GetRequest().GetHttp().GetId())
	defer tx.Close()
	defer tx.ProcessLogging()

	start := time.Now()
	pauseAfterSlice := func() error {
		if time.Since(start) < timeSlice {
			return nil
		}
		f.queue.pause(call)
		err := call.wait(ctx)
		start = time.Now()
		return err
	}
	err := withCheckpoints(tx, pauseAfterSlice, func() error { return inspect(tx, attributes) })
	return tx.Interruption(), err
}

func deny(code typev3.StatusCode) *authv3.CheckResponse {
	denied := &authv3.DeniedHttpResponse{Status: &typev3.HttpStatus{Code: code}}
	return &authv3.CheckResponse{
		Status:       &status.Status{Code: int32(codes.PermissionDenied)},
		HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: denied},
	}
}

// inspect runs the two request phases, or until a rule interrupts tx.
func inspect(tx types.Transaction, attributes *authv3.AttributeContext) error {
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
	if tx.ProcessRequestHeaders() != nil {
		return nil
	}

	if interruption, _, err := tx.WriteRequestBody(request.GetRawBody()); interruption != nil || err != nil {
		return err
	}
	_, err := tx.ProcessRequestBody()
	return err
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
	config = config.WithDebugLogger(&checkpointLogger{Logger: debuglog.Noop()})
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
	calls := newQueue(min(runtime.GOMAXPROCS(0), workersMax))
	go calls.decayTimes(context.Background())
	server := newServer(firewall{waf, calls})
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, server.GracefulStop)
	if err := server.Serve(listener); err != nil {
		log.Fatalf("failed to serve: %v", err)
	}
}
