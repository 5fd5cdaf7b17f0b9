// This file tests the queue on a fake clock, so the results do not depend on the speed of the machine.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// proxyTimeout is half of timeoutMilliseconds in firewall.yaml, which leaves a margin for slower machines.
const proxyTimeout = 5 * time.Second

// request has the size of a message, and the time that its inspection takes.
type request struct {
	size int
	cost time.Duration
}

// The message has a text body twice. The costs were measured with rules.conf.
var (
	smallGet   = request{1 << 10, 3 * time.Millisecond}
	smallForm  = request{5 << 10, 20 * time.Millisecond}
	wideJSON   = request{19 << 10, 200 * time.Millisecond}
	mediumForm = request{49 << 10, 220 * time.Millisecond}
	largeForm  = request{257 << 10, time.Second}
)

// crafted returns a request of this size that is as slow to inspect as possible.
func crafted(size int) request {
	return request{size, min(time.Duration(size)*30*time.Microsecond, 4*time.Second)}
}

func testCall(client, namespace, size int) *call {
	return &call{
		client:    fmt.Sprint("client ", client),
		namespace: fmt.Sprint("namespace ", namespace),
		size:      size,
		wake:      make(chan error, 1),
	}
}

// simulation has a queue with two workers, and the goroutines that use it.
type simulation struct {
	queue *queue
	ctx   context.Context
	tasks sync.WaitGroup
}

func simulate(t *testing.T, name string, test func(*testing.T, *simulation)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			s := &simulation{queue: newQueue(2), ctx: ctx}
			s.tasks.Go(func() { s.queue.decayTimes(ctx) })
			test(t, s)

			stop()
			s.tasks.Wait()
			if q := s.queue; len(q.waiting)+len(q.running)+len(q.bytesOf)+q.bytes != 0 {
				t.Errorf("the idle queue is not empty: %+v", q)
			}
		})
	})
}

// send uses the queue as check does, and sleeps instead of inspecting.
func (s *simulation) send(client, namespace int, r request) error {
	ctx, cancel := context.WithTimeout(s.ctx, proxyTimeout)
	defer cancel()
	c := testCall(client, namespace, r.size)
	s.queue.add(c)
	defer s.queue.finish(c)

	for left := r.cost; ; left -= timeSlice {
		if err := c.wait(ctx); err != nil {
			return err
		}
		time.Sleep(min(left, timeSlice))
		if left <= timeSlice {
			return ctx.Err()
		}
		s.queue.pause(c)
	}
}

// repeat sends the request again and again, until the test ends.
func (s *simulation) repeat(client, namespace int, r request) {
	s.tasks.Go(func() {
		for s.ctx.Err() == nil {
			_ = s.send(client, namespace, r)
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// burst sends count requests at once, each from a client of its own, and returns how many passed.
func (s *simulation) burst(count, namespaces int, r request) int {
	var passed atomic.Int64
	var senders sync.WaitGroup
	for client := range count {
		senders.Go(func() {
			if s.send(1000+client, client%namespaces, r) == nil {
				passed.Add(1)
			}
		})
	}
	senders.Wait()
	return int(passed.Load())
}

// mustPass sends the request, and fails the test if it does not pass.
func (s *simulation) mustPass(t *testing.T, client, namespace int, r request) {
	t.Helper()
	if err := s.send(client, namespace, r); err != nil {
		t.Errorf("the honest request %+v failed: %v", r, err)
	}
}

// attackAtRandom sends crafted requests of mixed sizes. About half are for namespace 0, and the others are spread.
func (s *simulation) attackAtRandom(random *rand.Rand, addresses int) {
	namespaces := 1 << random.IntN(6)
	smallestKiB := 1 << random.IntN(8)
	for i := range addresses * (1 + random.IntN(8)) {
		namespace := random.IntN(2) * random.IntN(namespaces)
		kib := min(smallestKiB<<random.IntN(6), 256)
		s.repeat(i%addresses, namespace, crafted(kib<<10))
	}
}

func TestAFewAddressesDoNotStopOtherClientsWhateverTheySend(t *testing.T) {
	addressesOf := map[request]int{smallGet: 8, smallForm: 8, mediumForm: 4, largeForm: 3}
	for honest, addressesMax := range addressesOf {
		for seed := range uint64(100) {
			simulate(t, fmt.Sprintf("%d bytes, seed %d", honest.size, seed), func(t *testing.T, s *simulation) {
				random := rand.New(rand.NewPCG(seed, 0))
				s.attackAtRandom(random, 1+random.IntN(addressesMax))
				for client := range 5 {
					time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond)
					s.mustPass(t, 100+client, 0, honest)
				}
			})
		}
	}
}

func TestASeriesOfSmallerCallsDoesNotDisplaceAnotherClientsPausedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(1)
		honest := testCall(0, 0, largeForm.size)
		q.add(honest)

		running := honest
		for i := range 2 * pausedMax {
			<-running.wake
			smaller := testCall(1, 1, (200-10*i)<<10)
			q.add(smaller)
			time.Sleep(time.Millisecond)
			q.pause(running)
			running = smaller
		}

		if !slices.Contains(q.waiting, honest) || len(q.waiting) != pausedMax {
			t.Errorf("the honest call is not one of %d paused calls", len(q.waiting))
		}
	})
}

func TestABusyNamespaceKeepsAThirdOfTheTimeAgainstThreeAddresses(t *testing.T) {
	simulate(t, "16 attacked namespaces", func(t *testing.T, s *simulation) {
		for i := range 48 {
			s.repeat(i%3, 1+i%16, crafted(32<<10))
		}
		var clients sync.WaitGroup
		for client := range 1000 {
			clients.Go(func() { s.mustPass(t, 100+client, 0, smallForm) })
			time.Sleep(smallForm.cost * 3 / 2)
		}
		clients.Wait()
	})
}

func TestAnAttackOnOneNamespaceDoesNotStopAnother(t *testing.T) {
	// With one address, the honest client shares that of the attacker.
	for _, addresses := range []int{1, 500} {
		for _, kib := range []int{4, 128} {
			simulate(t, fmt.Sprintf("%d addresses, %d KiB", addresses, kib), func(t *testing.T, s *simulation) {
				for i := range 500 {
					s.repeat(i%addresses, 1, crafted(kib<<10))
				}
				for _, honest := range []request{smallGet, mediumForm, largeForm, largeForm, largeForm} {
					s.mustPass(t, 0, 0, honest)
				}
			})
		}
	}
}

func TestABurstPassesAsFarAsTheWorkersSuffice(t *testing.T) {
	bursts := []struct {
		request
		namespaces, passedMin int
	}{
		{wideJSON, 1, 30},
		{mediumForm, 1, 30},
		{mediumForm, 30, 30},
		{request{70 << 10, 300 * time.Millisecond}, 3, 30},
		{largeForm, 1, 8},
	}
	for _, burst := range bursts {
		simulate(t, fmt.Sprintf("%+v", burst), func(t *testing.T, s *simulation) {
			if passed := s.burst(30, burst.namespaces, burst.request); passed < burst.passedMin {
				t.Errorf("only %d of 30 requests passed", passed)
			}
		})
	}
}

func TestSmallRequestsOfAnActiveClientGoBeforeLargeOnesOfNewClients(t *testing.T) {
	simulate(t, "one namespace", func(t *testing.T, s *simulation) {
		form := request{35 << 10, 150 * time.Millisecond}
		s.tasks.Go(func() { s.burst(100, 1, largeForm) })
		for range 3 {
			start := time.Now()
			s.mustPass(t, 0, 0, form)
			if waited := time.Since(start) - form.cost; waited > timeSlice {
				t.Errorf("a small request waited for %v", waited)
			}
		}
	})
}
