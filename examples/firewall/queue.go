// This file shares the CPU time and the memory among clients, namespaces and size classes.

package main

import (
	"cmp"
	"context"
	"errors"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/protobuf/proto"
)

var errQueueFull = errors.New("the queue is full")

// call is a request in the queue.
type call struct {
	// groups has the call's client, namespace and size class. Its time and memory count for each of them.
	groups [3]string
	// size is that of the message.
	size int
	// wake receives nil when the call may run, or errQueueFull.
	wake chan error

	// The queue's mutex guards the following fields.

	// bytes is the memory that the queue counts for the call.
	bytes int
	// used is the time of its finished slices, and recent is what remains of that in timeOf.
	used, recent time.Duration
}

func newCall(attributes *authv3.AttributeContext) *call {
	// A client is an IPv4 address or an IPv6 /64.
	ip, _ := netip.ParseAddr(attributes.GetSource().GetAddress().GetSocketAddress().GetAddress())
	client, _ := ip.Prefix(min(ip.BitLen(), 64))
	// The host would not do, because a client can invent hosts below a wildcard.
	namespace := attributes.GetContextExtensions()["namespace"]
	// The sizes in one class differ by less than a factor of 4.
	size := proto.Size(attributes)
	class := bits.Len(uint(size)) / 2

	return &call{
		groups: [...]string{"client " + client.String(), "namespace " + namespace, "class " + strconv.Itoa(class)},
		size:   size,
		wake:   make(chan error, 1),
	}
}

// total adds up the usage of the call's groups.
func total[T int | time.Duration](usage map[string]T, c *call) T {
	var sum T
	for _, group := range c.groups {
		sum += usage[group]
	}
	return sum
}

// wait blocks until the call may run. After an error, it must not run.
func (c *call) wait(ctx context.Context) error {
	select {
	case err := <-c.wake:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// queue gives each free worker to the call whose groups have recently used the least time. One kind of group would not
// do, because an attacker can use many namespaces from one address, or many addresses against one namespace.
type queue struct {
	workers int

	mutex   sync.Mutex
	waiting []*call             // new or paused
	running map[*call]time.Time // with the start of the time slice
	bytes   int                 // waiting or running
	bytesOf map[string]int      // the same by group
	// timeOf has the recent time by group. Each entry took an inspection, so the CPU limits its size.
	timeOf map[string]time.Duration
}

func newQueue(workers int) *queue {
	q := &queue{
		workers: workers,
		running: map[*call]time.Time{},
		bytesOf: map[string]int{},
		timeOf:  map[string]time.Duration{},
	}
	go q.decayTimes()
	return q
}

// add queues a new call. The caller must call finish, even if the call never runs.
func (q *queue) add(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.setBytes(c, c.size+callBytes)
	q.waiting = append(q.waiting, c)
	q.assignWorkers()
	if q.bytes > queueBytesMax {
		q.rejectHeaviest()
	}
}

// pause ends the time slice of a running call, and queues it again.
func (q *queue) pause(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.stop(c)
	q.waiting = append(q.waiting, c)
	q.assignWorkers()

	paused := slices.DeleteFunc(slices.Clone(q.waiting), func(other *call) bool { return other.used == 0 })
	if len(paused) > pausedMax {
		q.reject(slices.MaxFunc(paused, q.compareTime))
	}
}

// finish removes a call in any state.
func (q *queue) finish(c *call) {
	q.mutex.Lock()
	defer q.mutex.Unlock()

	q.stop(c)
	q.setBytes(c, 0)
	q.waiting = without(q.waiting, c)
	q.assignWorkers()
}

// stop frees the worker of a call, if it has one, and counts the time.
func (q *queue) stop(c *call) {
	start, isRunning := q.running[c]
	if !isRunning {
		return
	}
	delete(q.running, c)

	elapsed := time.Since(start)
	c.used += elapsed
	c.recent += elapsed
	for _, group := range c.groups {
		q.timeOf[group] += elapsed
	}
}

func (q *queue) assignWorkers() {
	for len(q.running) < q.workers && len(q.waiting) > 0 {
		next := slices.MinFunc(q.waiting, q.compareTime)
		q.waiting = without(q.waiting, next)
		q.running[next] = time.Now()
		next.wake <- nil
	}
}

// rejectHeaviest frees an eighth of the queue. A search for each call of a flood would hold the mutex all the time.
func (q *queue) rejectHeaviest() {
	slices.SortStableFunc(q.waiting, q.compareMemory)
	for q.bytes > queueBytesMax/8*7 && len(q.waiting) > 0 {
		q.reject(q.waiting[len(q.waiting)-1])
	}
}

// reject removes a waiting call, and wakes it with an error.
func (q *queue) reject(c *call) {
	q.waiting = without(q.waiting, c)
	q.setBytes(c, 0)
	c.wake <- errQueueFull
}

// compareTime orders the calls that wait for a worker.
//
// It compares the time used, not the backlog. Otherwise a few expensive calls could starve a busy client or namespace.
func (q *queue) compareTime(a, b *call) int {
	return cmp.Or(cmp.Compare(q.timeAgainst(a), q.timeAgainst(b)), cmp.Compare(a.size, b.size))
}

// timeAgainst returns the recent time of a call's groups, without that of the call itself during its grace time.
func (q *queue) timeAgainst(c *call) time.Duration {
	if c.used > graceTimePerByte*time.Duration(c.size) {
		return total(q.timeOf, c)
	}
	return total(q.timeOf, c) - c.recent*time.Duration(len(c.groups))
}

// compareMemory orders the calls of a full queue, which rejects the last.
func (q *queue) compareMemory(a, b *call) int {
	return cmp.Or(cmp.Compare(total(q.bytesOf, a), total(q.bytesOf, b)), cmp.Compare(a.size, b.size))
}

func without(calls []*call, c *call) []*call {
	return slices.DeleteFunc(calls, func(other *call) bool { return other == c })
}

// setBytes changes the memory that counts for a call.
func (q *queue) setBytes(c *call, bytes int) {
	added := bytes - c.bytes
	c.bytes = bytes
	q.bytes += added
	for _, group := range c.groups {
		q.bytesOf[group] += added
		if q.bytesOf[group] == 0 {
			delete(q.bytesOf, group)
		}
	}
}

// decayTimes halves all times every second, so that only recent inspections count. It never returns.
func (q *queue) decayTimes() {
	for range time.Tick(time.Second) {
		q.mutex.Lock()
		for group := range q.timeOf {
			q.timeOf[group] /= 2
			if q.timeOf[group] < time.Millisecond {
				delete(q.timeOf, group)
			}
		}
		for _, c := range q.waiting {
			c.recent /= 2
		}
		for c := range q.running {
			c.recent /= 2
		}
		q.mutex.Unlock()
	}
}
