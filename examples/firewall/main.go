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
	// receivingBytesMax limits the calls whose message has not arrived yet.
	receivingBytesMax = 64 << 20
	// queueBytesMax limits the calls that wait or are being inspected.
	queueBytesMax = 64 << 20
	// callBytes is an estimate of what a call holds besides its message. The proxy opens a connection for each.
	callBytes = 32 << 10
)

type firewall struct {
	waf   coraza.WAF
	queue *queue
}

// Check admits a request unless a rule interrupts it. After an error, the proxy returns 500.
func (f firewall) Check(ctx context.Context, check *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	ctx.Value(receivedKey{}).(func())()

	attributes := check.GetAttributes()
	call := newCall(attributes)
	f.queue.add(call)
	defer f.queue.finish(call)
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
	// client is an IPv4 address or an IPv6 /64. It contains a slash, so it never equals a host.
	client, host string
	bytes        int
	// The sizes in one class differ by less than a factor of 16.
	class             int
	started, rejected chan struct{}
}

func newCall(attributes *authv3.AttributeContext) *call {
	ip, _ := netip.ParseAddr(attributes.GetSource().GetAddress().GetSocketAddress().GetAddress())
	client, _ := ip.Prefix(min(ip.BitLen(), 64))
	host, _, _ := strings.Cut(attributes.GetRequest().GetHttp().GetHost(), ":")
	size := proto.Size(attributes)
	return &call{
		client:   client.String(),
		host:     host,
		bytes:    size + callBytes,
		class:    bits.Len(uint(size)) / 4,
		started:  make(chan struct{}),
		rejected: make(chan struct{}),
	}
}

// queue shares the workers and the memory among clients, and then among hosts.
//
// The time of an inspection grows with the size, can reach seconds, and cannot be cancelled. Each size class therefore
// has its own workers, so that small calls do not wait for large ones that have already started.
type queue struct {
	workers int

	mutex   sync.Mutex
	waiting []*call
	running map[int]int    // calls by class
	callsOf map[string]int // by client, waiting or running
	bytesOf map[string]int // by client and by host, waiting or running
	bytes   int
	timeOf  map[string]time.Duration // of recent inspections, by host
}

// add queues a call. The caller must call finish, even if the call never starts.
func (q *queue) add(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.charge(c, 1)
	if q.running[c.class] < q.workers {
		q.running[c.class]++
		close(c.started)
	} else {
		q.waiting = append(q.waiting, c)
	}

	for q.bytes > queueBytesMax && len(q.waiting) > 0 {
		last := slices.MaxFunc(q.waiting, q.compareMemory)
		q.stopWaiting(last)
		q.charge(last, -1)
		close(last.rejected)
	}
}

// finish removes a call, and passes its worker to the next one of its class.
func (q *queue) finish(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	select {
	case <-c.rejected:
		return
	default:
	}
	q.charge(c, -1)
	if q.stopWaiting(c) {
		return
	}

	sameClass := slices.DeleteFunc(slices.Clone(q.waiting), func(other *call) bool { return other.class != c.class })
	if len(sameClass) == 0 {
		q.running[c.class]--
		return
	}
	next := slices.MinFunc(sameClass, q.compareWork)
	q.stopWaiting(next)
	close(next.started)
}

// compareWork orders the calls for a free worker. The client comes first, so that it gains nothing by using many hosts.
//
// Hosts are compared by time, not by backlog. Otherwise an attacker who shares an address with the clients of a busy host
// could starve them with a few calls for a quiet one.
func (q *queue) compareWork(a, b *call) int {
	return cmp.Or(q.callsOf[a.client]-q.callsOf[b.client], cmp.Compare(q.timeOf[a.host], q.timeOf[b.host]), a.bytes-b.bytes)
}

// compareMemory orders the calls of a full queue, which rejects the last.
func (q *queue) compareMemory(a, b *call) int {
	return cmp.Or(q.bytesOf[a.client]-q.bytesOf[b.client], q.bytesOf[a.host]-q.bytesOf[b.host], a.bytes-b.bytes)
}

// stopWaiting reports whether the call was waiting.
func (q *queue) stopWaiting(c *call) bool {
	at := slices.Index(q.waiting, c)
	if at >= 0 {
		q.waiting = slices.Delete(q.waiting, at, at+1)
	}
	return at >= 0
}

// charge counts a call if sign is 1, and stops counting it if sign is -1.
func (q *queue) charge(c *call, sign int) {
	q.bytes += sign * c.bytes
	addTo(q.callsOf, c.client, sign)
	addTo(q.bytesOf, c.client, sign*c.bytes)
	addTo(q.bytesOf, c.host, sign*c.bytes)
}

// addTo changes a count, and deletes it at zero.
func addTo(counts map[string]int, key string, amount int) {
	counts[key] += amount
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// chargeTime counts an inspection that ends now.
func (q *queue) chargeTime(c *call, start time.Time) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.timeOf[c.host] += time.Since(start)
}

// decayTimes halves the time of each host every second, so that only recent inspections count. It never returns.
func (q *queue) decayTimes() {
	for range time.Tick(time.Second) {
		q.mutex.Lock()
		for host := range q.timeOf {
			q.timeOf[host] /= 2
			if q.timeOf[host] < time.Millisecond {
				delete(q.timeOf, host)
			}
		}
		q.mutex.Unlock()
	}
}

// receivedKey is the context key of the function that Check calls once it has the message.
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
	workers := flag.Int("workers", 2, "the number of concurrent inspections for each size class")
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
	calls := &queue{
		workers: *workers,
		running: map[int]int{},
		callsOf: map[string]int{},
		bytesOf: map[string]int{},
		timeOf:  map[string]time.Duration{},
	}
	go calls.decayTimes()
	authv3.RegisterAuthorizationServer(server, firewall{waf, calls})
	terminated, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	context.AfterFunc(terminated, server.GracefulStop)
	if err := server.Serve(listener); err != nil {
		log.Fatalf("failed to serve: %v", err)
	}
}
