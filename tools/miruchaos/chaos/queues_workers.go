package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// workerGroup runs the clients of the queue workload during one fault.
//
// Each queue has a producer and several consumers per router. The consumers differ in how they wait for an element:
// one waits forever, one times out, and one disconnects. The workload's large hash has one reader per router, and a
// single writer.
type workerGroup struct {
	cluster     *cluster
	routers     []protocols.Redis
	queues      []*queue
	hash        protocols.Hash
	hashVerdict verdict.Hash

	elements atomic.Int64 // gives each pushed element a unique number
	found    atomic.Pointer[Found]
	failure  atomic.Pointer[error] // the error of the latest failed call
	// The flag "finishing" is set once the fault is repaired. It asks all clients to stop, except the consumers that
	// block without a timeout. The counter "unfinished" says how many producers, hash readers and hash writers are
	// still running.
	finishing  atomic.Bool
	unfinished atomic.Int64

	cancel  context.CancelFunc
	calling sync.WaitGroup
}

type queue struct {
	protocols.Queue
	verdict verdict.Queue
}

// habit is how a consumer waits for an element.
type habit int

const (
	patient habit = iota // the consumer blocks without a timeout, until the test stops it
	hasty                // waits with a short timeout, which often ends while a pop is in flight
	leaving              // the consumer ends its wait by disconnecting
)

const (
	// burstElements is the number of elements in a large push. A store keeps a small collection in one record, and a
	// larger collection as a tree. This many elements make the test cover the tree.
	burstElements = 30
	// mostPadding is the maximum number of filler bytes in a queue element. A store keeps a large element in a record
	// of its own, and the filler makes the test cover this case.
	mostPadding = 400
	// Some consumers wait only briefly for an element, and then time out or disconnect. shortWaitMs is their longest
	// wait.
	shortWaitMs = 60
	// readsUntilTrusted is how many times the test reads an unchanged key. This is more than enough to make a router
	// trust its cached copy of the key (X29).
	readsUntilTrusted = 40
)

func startWorkers(ctx context.Context, c *cluster, r *rand.Rand) (*workerGroup, error) {
	prefix := fmt.Sprintf("queues/%d/", c.round)
	g := &workerGroup{cluster: c, hash: protocols.Hash(prefix + "hash")}
	ctx, g.cancel = context.WithCancel(ctx)
	for _, router := range c.entries() {
		g.routers = append(g.routers, protocols.OpenRedis(router.entry.Redis))
	}
	for _, kind := range protocols.Queues(prefix) {
		if err := launch.Await(ctx, mendTakes, func(ctx context.Context) error { return kind.Create(ctx, g.routers[0]) }); err != nil {
			g.stop()
			return nil, fmt.Errorf("create the queue of %s: %w", kind.Name, err)
		}
		q := &queue{Queue: kind, verdict: verdict.Queue{Reliable: kind.Reliable}}
		g.queues = append(g.queues, q)
		for router := range g.routers {
			g.repeat(ctx, r, func(ctx context.Context, r *rand.Rand) error { return g.produce(ctx, r, q, router) })
			g.startConsumer(ctx, r, q, router, patient)
			if q.Blocks {
				g.startConsumer(ctx, r, q, router, hasty)
				g.startConsumer(ctx, r, q, router, leaving)
			}
		}
	}
	g.repeat(ctx, r, g.writeHash)
	for _, router := range g.routers {
		g.repeat(ctx, r, func(ctx context.Context, r *rand.Rand) error { return g.readHash(ctx, r, router) })
	}
	return g, nil
}

// stopCalls tells the workers to stop, and waits for their calls in flight.
func (g *workerGroup) stopCalls() {
	g.cancel()
	g.calling.Wait()
}

func (g *workerGroup) stop() {
	g.stopCalls()
	for _, router := range g.routers {
		_ = router.Close() // Ignore the error, because the test checks only requests.
	}
}

// repeat starts a goroutine that calls the given function in a loop. The loop ends with the first successful call
// that began after the fault was repaired. The pause between calls grows with their duration, so that a slow machine
// is not overloaded.
func (g *workerGroup) repeat(ctx context.Context, source *rand.Rand, call func(context.Context, *rand.Rand) error) {
	r := rand.New(rand.NewPCG(source.Uint64(), 0))
	g.unfinished.Add(1)
	g.calling.Go(func() {
		for ctx.Err() == nil {
			last, began := g.finishing.Load(), time.Now()
			limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
			err := call(limited, r)
			cancel()
			g.note(r, err)
			if last && err == nil {
				g.unfinished.Add(-1)
				return
			}
			sleepRandom(r, 0, 2*shortWaitMs+min(500, 4*int(time.Since(began).Milliseconds())))
		}
	})
}

// note records a call's error, if any, and then pauses briefly. A reply that no correct cluster could give is
// recorded as a violation.
func (g *workerGroup) note(r *rand.Rand, err error) {
	if err == nil {
		return
	}
	if errors.Is(err, protocols.ErrMalformed) {
		g.found.CompareAndSwap(nil, &Found{err.Error()})
	}
	g.failure.Store(&err)
	sleepRandom(r, 20, 20) // avoids a busy loop while a router is down
}

// produce pushes one element to a queue. Now and then it pushes burstElements at once instead, but only if the queue
// is short.
func (g *workerGroup) produce(ctx context.Context, r *rand.Rand, q *queue, router int) error {
	count := 1
	if r.IntN(12) == 0 && q.verdict.Backlog() < burstElements {
		count = burstElements
	}
	var elements []protocols.Element
	var texts []string
	for range count {
		e := protocols.Element{Number: g.elements.Add(1)}
		e.Text = fmt.Sprint(e.Number, " ", strings.Repeat("x", r.IntN(mostPadding)))
		elements, texts = append(elements, e), append(texts, e.Text)
	}
	err := q.verdict.Push(router, texts, func() error { return q.Push(ctx, g.routers[router], router, elements) })
	return in("a push for "+q.Name, err)
}

// The function "in" prefixes an error with the name of the failed call, such as BRPOP. It returns nil for a nil
// error.
func in(call string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("in %s: %w", call, err)
}

// startConsumer starts a consumer that takes elements from a queue and acknowledges them.
//
// A "patient" consumer blocks without a timeout, and the test checks that it is woken. All other consumers stop once
// the fault is repaired. If they kept running, they would empty the queue and hide a missed wake-up.
func (g *workerGroup) startConsumer(ctx context.Context, source *rand.Rand, q *queue, router int, h habit) {
	r, number := rand.New(rand.NewPCG(source.Uint64(), 0)), len(g.routers)*int(h)+router
	c := &protocols.Consumer{
		Queue: q.Queue, Addr: g.cluster.entries()[router].entry.Redis, Name: fmt.Sprint("consumer", number),
		Abrupt: q.Reliable && h == leaving && router == 0,
	}
	g.calling.Go(func() {
		defer c.Close()
		for ctx.Err() == nil && (h == patient || !g.finishing.Load()) {
			d, err := h.take(ctx, r, c)
			switch {
			case errors.Is(err, protocols.ErrEmpty):
				sleepRandom(r, 0, shortWaitMs)
			case err != nil:
				q.verdict.TakeFailed(err)
				g.note(r, in(q.Name, err))
			default:
				q.verdict.Took(number, d.Text)
				g.finishElement(ctx, r, q, router, d)
			}
		}
	})
}

func (h habit) take(ctx context.Context, r *rand.Rand, c *protocols.Consumer) (protocols.Delivery, error) {
	wait := time.Duration(1+r.IntN(shortWaitMs)) * time.Millisecond
	switch h {
	case hasty:
		return c.Take(ctx, wait)
	case leaving:
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return c.Take(ctx, 0)
	default:
		return c.Take(ctx, 0)
	}
}

// finishElement acknowledges a delivered element, if the queue is of a kind that needs acknowledgements. It skips one
// element in eight, to check that the queue keeps unacknowledged elements.
func (g *workerGroup) finishElement(ctx context.Context, r *rand.Rand, q *queue, router int, d protocols.Delivery) {
	if !q.Reliable || r.IntN(8) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	removed, err := q.Finish(ctx, g.routers[router], d)
	q.verdict.Finished(d.Text, removed, err)
	g.note(r, in("the finish of an element of "+q.Name, err))
}

func (g *workerGroup) writeHash(ctx context.Context, r *rand.Rand) error {
	how := protocols.HashWrite(r.IntN(int(protocols.HashWrites)))
	if r.IntN(2) == 0 {
		how = protocols.Overwrite
	}
	return g.writeHashBy(ctx, g.routers[r.IntN(len(g.routers))], how)
}

func (g *workerGroup) writeHashBy(ctx context.Context, router protocols.Redis, how protocols.HashWrite) error {
	return in("a write of the hash", g.hashVerdict.Write(how.Deletes(), func(number int) error {
		return g.hash.Write(ctx, router, how, fmt.Sprintf("%-100d", number))
	}))
}

func (g *workerGroup) readHash(ctx context.Context, r *rand.Rand, router protocols.Redis) error {
	if r.IntN(2) == 0 {
		return g.sampleHash(ctx, router)
	}
	return in("a read of the hash", g.hashVerdict.Read(protocols.HashFields, func() ([]string, error) { return g.hash.Values(ctx, router) }))
}

func (g *workerGroup) sampleHash(ctx context.Context, router protocols.Redis) error {
	return in("a read of the hash", g.hashVerdict.Read(protocols.SampledFields, func() ([]string, error) { return g.hash.Sample(ctx, router) }))
}

// outdateCache checks that a router does not serve stale data from its cache. It reads the workload's Redis hash at
// one router until that router trusts its cache. It then writes the hash through another router, and reads at the
// first router again. If this read is stale, g.violation returns an error afterwards.
//
// Call outdateCache after stopCalls. While the workers run, the hash changes too often for a router to trust its
// cache.
func (g *workerGroup) outdateCache(ctx context.Context, r *rand.Rand) error {
	reader := r.IntN(len(g.routers))
	writer := (reader + 1) % len(g.routers)
	write := func(ctx context.Context) error { return g.writeHashBy(ctx, g.routers[writer], protocols.Overwrite) }
	read := func(ctx context.Context) error { return g.sampleHash(ctx, g.routers[reader]) }
	calls := []func(context.Context) error{write}
	for range readsUntilTrusted {
		calls = append(calls, read)
	}
	for _, call := range append(calls, write, read) {
		if err := g.cluster.expect(ctx, "the hash cannot be used", call); err != nil {
			return err
		}
	}
	return nil
}

// violation returns an error if any client has seen the cluster behave incorrectly.
func (g *workerGroup) violation() error {
	if found := g.found.Load(); found != nil {
		return *found
	}
	for _, q := range g.queues {
		if err := q.verdict.Violation(); err != nil {
			return q.found(err)
		}
	}
	if _, err := g.hashVerdict.Result(); err != nil {
		return Found{"safety violation in the hash: " + err.Error()}
	}
	return nil
}

func (q *queue) found(err error) Found {
	return Found{fmt.Sprintf("safety violation in the queue of %s: %v", q.Name, err)}
}

// finish asks the workload's clients to stop after one more successful call, and returns at once. Call it repeatedly
// until it returns nil. By then, all clients except the queue consumers have stopped.
func (g *workerGroup) finish(context.Context) error {
	g.finishing.Store(true)
	if err := g.violation(); err != nil {
		return launch.Fatal(err)
	}
	left := g.unfinished.Load()
	if left == 0 {
		return nil
	}
	if last := g.failure.Load(); last != nil {
		return fmt.Errorf("%d workers have not succeeded; the last failure: %w", left, *last)
	}
	return fmt.Errorf("%d workers have not succeeded", left)
}

// awaitDrained waits until the consumers have taken all elements. The timeout starts again whenever an element is
// taken, so that a slow machine does not fail the test.
func (g *workerGroup) awaitDrained(ctx context.Context) error {
	for _, q := range g.queues {
		for empty := false; !empty; {
			taken := q.verdict.Counts().Taken
			err := g.cluster.expect(ctx, "the consumers of "+q.Name+" take nothing", func(ctx context.Context) error {
				if err := g.violation(); err != nil {
					return launch.Fatal(err)
				}
				if q.verdict.Counts().Taken > taken {
					return nil
				}
				contents, err := g.contents(ctx, q)
				if err != nil {
					return err
				}
				if empty = len(contents.Waiting) == 0; !empty {
					return fmt.Errorf("%d elements wait", len(contents.Waiting))
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *workerGroup) contents(ctx context.Context, q *queue) (protocols.Contents, error) {
	contents, err := q.Contents(ctx, g.routers[0])
	if errors.Is(err, protocols.ErrMalformed) {
		return contents, launch.Fatal(q.found(err))
	}
	return contents, err
}

// checkQueues compares what is left in each queue with the recorded calls. Call stopCalls first.
func (g *workerGroup) checkQueues(ctx context.Context) error {
	for _, q := range g.queues {
		var left protocols.Contents
		err := g.cluster.expect(ctx, "the queue of "+q.Name+" cannot be read", func(ctx context.Context) (err error) {
			left, err = g.contents(ctx, q)
			return err
		})
		if err != nil {
			return err
		}
		if err := q.verdict.Check(left.Waiting, left.Held); err != nil {
			return q.found(err)
		}
	}
	return nil
}
