package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// These constants configure the clients of the default workload. A caller is a client that makes random calls on
// shared keys. A hammer is a client that increments its own key as fast as it can.
const (
	callers     = 12
	hammers     = 33
	callTimeout = 3 * time.Second
)

// callerGroup runs the clients of the default workload during one fault. Clients of all protocols read, overwrite and
// increment a few shared keys. Other clients, called hammers, each increment a key of their own without a pause, so
// that a fault always hits writes in flight.
type callerGroup struct {
	cluster *cluster
	round   int
	history *history.History
	values  atomic.Int64 // a counter that gives every put a unique value

	cancel  context.CancelFunc
	calling sync.WaitGroup
	opened  []protocols.Client
}

func startCallers(ctx context.Context, c *cluster, names []string, round int, r *rand.Rand) (*callerGroup, error) {
	g := &callerGroup{cluster: c, round: round, history: history.New()}
	ctx, g.cancel = context.WithCancel(ctx)
	entries := c.entries()
	for caller := range callers {
		d, err := g.open(ctx, names[caller%len(names)], entries[caller/len(names)%len(entries)])
		if err != nil {
			g.stop()
			return nil, err
		}
		source := rand.New(rand.NewPCG(r.Uint64(), 0))
		g.calling.Go(func() { g.call(ctx, d, source, caller) })
	}
	for i := range hammers {
		// Share the clients that were opened above. The first len(names) of them cover all protocols.
		d := g.opened[i%len(names)]
		g.calling.Go(func() { g.hammer(ctx, d, callers+i, hammerKey(g.round, i)) })
	}
	if c.config.Combined {
		if err := g.startReaders(ctx, names); err != nil {
			g.stop()
			return nil, err
		}
	}
	return g, nil
}

// open returns a new client. g.stop closes it.
func (g *callerGroup) open(ctx context.Context, name string, at *process) (protocols.Client, error) {
	d, err := protocols.Open(ctx, name, at.entry)
	if err != nil {
		return nil, err
	}
	g.opened = append(g.opened, d)
	return d, nil
}

// stop ends all calls.
func (g *callerGroup) stop() {
	g.cancel()
	g.calling.Wait()
	for _, d := range g.opened {
		_ = d.Close() // only the errors of requests matter to the test
	}
}

// call makes one random call after another until ctx ends, a third of them as transactions.
func (g *callerGroup) call(ctx context.Context, d protocols.Client, r *rand.Rand, caller int) {
	last, transactional := memory{}, protocols.Transactional(d)
	for ctx.Err() == nil {
		in := g.draw(r, d, last)
		var via history.Client = d
		if len(transactional) > 0 && r.IntN(3) == 0 {
			via = transactional[r.IntN(len(transactional))]
		}
		out, err := g.do(via, caller, in)
		last.note(in, out, err)
		time.Sleep(time.Duration(5+r.IntN(10)) * time.Millisecond) // keeps the histories short enough to check
	}
}

// hammer increments one key until ctx ends. With a single writer, even a long history is fast
// to check.
func (g *callerGroup) hammer(ctx context.Context, d protocols.Client, caller int, key string) {
	for ctx.Err() == nil {
		if _, err := g.do(d, caller, history.Input{Call: history.Increment, Key: key, Value: 1}); err != nil {
			time.Sleep(10 * time.Millisecond) // avoids a busy loop while calls fail; g.do has recorded the error
		}
	}
}

// do makes one call, and records it for the linearizability check. The call has its own context, so stopping the
// workload does not cancel it.
func (g *callerGroup) do(d history.Client, caller int, in history.Input) (history.Output, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return g.history.Do(ctx, d, caller, in)
}

// readAll reads every key that this group's clients use, once over each protocol. It retries failed reads.
func (g *callerGroup) readAll(ctx context.Context, names []string) error {
	for i, name := range names {
		d, err := protocols.Open(ctx, name, g.cluster.router.entry)
		if err != nil {
			return err
		}
		err = g.readBy(ctx, d, callers+hammers+i)
		_ = d.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *callerGroup) readBy(ctx context.Context, d protocols.Client, caller int) error {
	for _, key := range keys(g.round) {
		err := launch.Await(ctx, mendTakes, func(context.Context) error {
			_, err := g.do(d, caller, history.Input{Call: history.Read, Key: key})
			return err
		})
		if err != nil && ctx.Err() == nil {
			return Found{fmt.Sprintf("%s cannot be read by %s: %v", key, d.Name(), err)}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
