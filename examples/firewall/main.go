// Command firewall inspects requests with Coraza and the OWASP Core Rule Set. It is an external authorization service
// that implements envoy.service.auth.v3.Authorization.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"log"
	"math/bits"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	coreruleset "github.com/corazawaf/coraza-coreruleset/v4"
	"github.com/corazawaf/coraza/v3"
	"github.com/corazawaf/coraza/v3/types"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/tap"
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
)

// These limit the concurrent inspections in each size class. An inspection can take seconds and cannot be cancelled, so
// a small call must not wait for large ones, and no client or namespace may take every place.
const (
	clientInspectionsMax    = 1
	namespaceInspectionsMax = 2
	inspectionsMax          = 3
)

type firewall struct {
	waf   coraza.WAF
	queue *queue
}

// Check admits a request unless a rule interrupts it. After an error, the proxy returns 500.
func (f firewall) Check(ctx context.Context, check *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	attributes := check.GetAttributes()
	call := newCall(attributes)
	f.queue.add(call)
	defer f.queue.finish(call)
	ctx.Value(receivedKey{}).(func())()

	select {
	case <-call.started:
	case <-call.rejected:
		return deny(typev3.StatusCode_ServiceUnavailable), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	defer f.queue.chargeTime(call, time.Now())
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
	if interruption.Status < 400 {
		return deny(typev3.StatusCode_Forbidden), nil
	}
	return deny(typev3.StatusCode(interruption.Status)), nil
}

func deny(code typev3.StatusCode) *authv3.CheckResponse {
	denied := &authv3.DeniedHttpResponse{Status: &typev3.HttpStatus{Code: code}}
	return &authv3.CheckResponse{
		Status:       &status.Status{Code: int32(codes.PermissionDenied)},
		HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: denied},
	}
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

// call is a request in the queue.
type call struct {
	// client is an IPv4 address or an IPv6 /64. It contains a slash, so it never equals a namespace.
	client string
	// namespace is that of the route. The host would not do, because a client can invent hosts below a wildcard.
	namespace string
	bytes     int
	// The sizes in one class differ by less than a factor of 16.
	class             int
	started, rejected chan struct{}
}

func newCall(attributes *authv3.AttributeContext) *call {
	ip, _ := netip.ParseAddr(attributes.GetSource().GetAddress().GetSocketAddress().GetAddress())
	client, _ := ip.Prefix(min(ip.BitLen(), 64))
	size := proto.Size(attributes)
	return &call{
		client:    client.String(),
		namespace: attributes.GetContextExtensions()["namespace"],
		bytes:     size + callBytes,
		class:     bits.Len(uint(size)) / 4,
		started:   make(chan struct{}),
		rejected:  make(chan struct{}),
	}
}

// queue shares the CPU time and the memory among clients and namespaces. Each call counts for both, so an attacker gains
// little by using many namespaces from one address, or many addresses against one namespace.
type queue struct {
	mutex   sync.Mutex
	waiting []*call
	running []*call
	bytes   int                      // waiting or running
	bytesOf map[string]int           // the same by client and by namespace
	timeOf  map[string]time.Duration // of recent inspections, by client and by namespace
}

// add queues a call. The caller must call finish, even if the call never starts.
func (q *queue) add(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.chargeBytes(c, c.bytes)
	if q.mustWait(c) {
		q.waiting = append(q.waiting, c)
	} else {
		q.start(c)
	}
	if q.bytes > queueBytesMax {
		q.rejectHeaviest()
	}
}

// rejectHeaviest frees an eighth of the queue. A search for each call of a flood would hold the mutex all the time.
func (q *queue) rejectHeaviest() {
	slices.SortStableFunc(q.waiting, q.compareMemory)
	for q.bytes > queueBytesMax/8*7 && len(q.waiting) > 0 {
		last := q.waiting[len(q.waiting)-1]
		q.waiting = without(q.waiting, last)
		q.chargeBytes(last, -last.bytes)
		close(last.rejected)
	}
}

// finish removes a call, and starts those that waited for it.
func (q *queue) finish(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	select {
	case <-c.rejected:
		return
	case <-c.started:
		q.running = without(q.running, c)
		q.startWaiting()
	default:
		q.waiting = without(q.waiting, c)
	}
	q.chargeBytes(c, -c.bytes)
}

func (q *queue) start(c *call) {
	q.running = append(q.running, c)
	close(c.started)
}

// startWaiting starts as many calls as the limits allow.
func (q *queue) startWaiting() {
	for {
		ready := slices.DeleteFunc(slices.Clone(q.waiting), q.mustWait)
		if len(ready) == 0 {
			return
		}
		next := slices.MinFunc(ready, q.compareTime)
		q.waiting = without(q.waiting, next)
		q.start(next)
	}
}

// mustWait reports whether starting the call would exceed a limit on the inspections of its size class.
func (q *queue) mustWait(c *call) bool {
	var total, ofClient, ofNamespace int
	for _, other := range q.running {
		if other.class != c.class {
			continue
		}
		total++
		if other.client == c.client {
			ofClient++
		}
		if other.namespace == c.namespace {
			ofNamespace++
		}
	}
	return total >= inspectionsMax || ofClient >= clientInspectionsMax || ofNamespace >= namespaceInspectionsMax
}

// compareTime orders the calls that may start.
//
// It compares the time used, not the backlog. Otherwise a few expensive calls could starve a busy client or namespace.
func (q *queue) compareTime(a, b *call) int {
	used := func(c *call) time.Duration { return q.timeOf[c.client] + q.timeOf[c.namespace] }
	return cmp.Or(cmp.Compare(used(a), used(b)), cmp.Compare(a.bytes, b.bytes))
}

// compareMemory orders the calls of a full queue, which rejects the last.
func (q *queue) compareMemory(a, b *call) int {
	used := func(c *call) int { return q.bytesOf[c.client] + q.bytesOf[c.namespace] }
	return cmp.Or(cmp.Compare(used(a), used(b)), cmp.Compare(a.bytes, b.bytes))
}

func without(calls []*call, c *call) []*call {
	return slices.DeleteFunc(calls, func(other *call) bool { return other == c })
}

// chargeBytes counts memory for a call. A negative amount releases it.
func (q *queue) chargeBytes(c *call, bytes int) {
	q.bytes += bytes
	for _, key := range []string{c.client, c.namespace} {
		q.bytesOf[key] += bytes
		if q.bytesOf[key] == 0 {
			delete(q.bytesOf, key)
		}
	}
}

// chargeTime counts an inspection that ends now.
func (q *queue) chargeTime(c *call, start time.Time) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	elapsed := time.Since(start)
	q.timeOf[c.client] += elapsed
	q.timeOf[c.namespace] += elapsed
}

// decayTimes halves all times every second, so that only recent inspections count. It never returns.
func (q *queue) decayTimes() {
	for range time.Tick(time.Second) {
		q.mutex.Lock()
		for key := range q.timeOf {
			q.timeOf[key] /= 2
			if q.timeOf[key] < time.Millisecond {
				delete(q.timeOf, key)
			}
		}
		q.mutex.Unlock()
	}
}

// receivedKey is the context key of the function that Check calls once the queue counts the message.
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
	server := grpc.NewServer(grpc.InTapHandle(limitReceiving()))
	calls := &queue{bytesOf: map[string]int{}, timeOf: map[string]time.Duration{}}
	go calls.decayTimes()
	authv3.RegisterAuthorizationServer(server, firewall{waf, calls})
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, server.GracefulStop)
	if err := server.Serve(listener); err != nil {
		log.Fatalf("failed to serve: %v", err)
	}
}
