// This file shares the CPU time and the memory among clients and namespaces.

package main

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
)

var errQueueFull = errors.New("the queue is full")

// call is a request in the queue.
type call struct {
	// client and namespace are the keys of the call's two groups. Its time and memory count for both.
	client, namespace string
	// size is that of the message, in bytes.
	size int
	// wake receives nil when the call may run, or errQueueFull.
	wake chan error

	// The queue's mutex guards the following fields.

	// bytes is the memory that the queue counts for the call.
	bytes int
	// used is the time of its finished slices, and recent is what remains of that in timeOf.
	used, recent time.Duration
}

func newCall(attributes *authv3.AttributeContext, size int) *call {
	// A client is an IPv4 address or an IPv6 /64.
	ip, _ := netip.ParseAddr(attributes.GetSource().GetAddress().GetSocketAddress().GetAddress())
	client, _ := ip.Prefix(min(ip.BitLen(), 64))
	// The host would not do, because a client can invent hosts below a wildcard.
	namespace := attributes.GetContextExtensions()["namespace"]

	return &call{
		client:    "client " + client.String(),
		namespace: "namespace " + namespace,
		size:      size,
		wake:      make(chan error, 1),
	}
}

func (c *call) groups() []string {
	return []string{c.client, c.namespace}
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
	return &queue{
		workers: workers,
		running: map[*call]time.Time{},
		bytesOf: map[string]int{},
		timeOf:  map[string]time.Duration{},
	}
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
	// Of two calls with the same priority, the one that has begun continues.
	q.waiting = slices.Insert(q.waiting, 0, c)
	q.assignWorkers()

	paused := slices.DeleteFunc(slices.Clone(q.waiting), func(other *call) bool { return other.used == 0 })
	if len(paused) > pausedMax {
		q.rejectOneOf(paused)
	}
}

// rejectOneOf rejects a call of the client that has the most. By time alone, one client could displace the large calls
// of others with a series of smaller ones.
func (q *queue) rejectOneOf(calls []*call) {
	callsOf := map[string]int{}
	for _, c := range calls {
		callsOf[c.client]++
	}
	q.reject(slices.MaxFunc(calls, func(a, b *call) int {
		return cmp.Or(cmp.Compare(callsOf[a.client], callsOf[b.client]), q.compareTime(a, b))
	}))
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
	for _, group := range c.groups() {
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
	return cmp.Compare(q.timeAgainst(a), q.timeAgainst(b))
}

// timeAgainst returns the recent time of a call's client and namespace, plus the penalty for its size.
func (q *queue) timeAgainst(c *call) time.Duration {
	client, namespace := q.timeOf[c.client], q.timeOf[c.namespace]
	if c.used <= graceTime {
		client -= c.recent
	}
	// The namespace counts half, because any client can add to it.
	return client + namespace/2 + penaltyPerByte*time.Duration(c.size)
}

// compareMemory orders the calls of a full queue, which rejects the last.
func (q *queue) compareMemory(a, b *call) int {
	return cmp.Or(cmp.Compare(q.bytesAgainst(a), q.bytesAgainst(b)), cmp.Compare(a.size, b.size))
}

func (q *queue) bytesAgainst(c *call) int {
	return q.bytesOf[c.client] + q.bytesOf[c.namespace]
}

func without(calls []*call, c *call) []*call {
	return slices.DeleteFunc(calls, func(other *call) bool { return other == c })
}

// setBytes changes the memory that counts for a call.
func (q *queue) setBytes(c *call, bytes int) {
	added := bytes - c.bytes
	c.bytes = bytes
	q.bytes += added
	for _, group := range c.groups() {
		q.bytesOf[group] += added
		if q.bytesOf[group] == 0 {
			delete(q.bytesOf, group)
		}
	}
}

// decayTimes halves all times every second, so that only recent inspections count. It returns when ctx ends.
func (q *queue) decayTimes(ctx context.Context) {
	ticks := time.Tick(time.Second)
	for {
		select {
		case <-ticks:
			q.halveTimes()
		case <-ctx.Done():
			return
		}
	}
}

func (q *queue) halveTimes() {
	q.mutex.Lock()
	defer q.mutex.Unlock()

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
}
