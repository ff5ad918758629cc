package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

// background tracks the cleanup after transactions. No client waits for this work, and it is safe to skip. Stores
// report any unfinished transaction as abandoned, and a router then completes it (X9).
type background struct {
	// active counts the running transaction state machines, plus the TxnForget requests in flight. Dispatcher.Drain
	// waits until the count is zero.
	active atomic.Int64

	mu        sync.Mutex
	resolving [numResolveCauses]map[resolution]bool
	forgetter transact.Forgetter
	draining  bool
}

// resolveCause says what made the router complete an abandoned transaction: a request met its lock, or a store
// reported it.
type resolveCause int

const (
	causeLock resolveCause = iota
	causeAbandoned
	numResolveCauses
)

// resolution identifies a task that cleans up an abandoned transaction. The router uses it to avoid starting a
// duplicate task. "id" names one attempt to commit the transaction, and "shard" is the shard to clean up. If "shard"
// is zero, the transaction is known to have committed, and the task finishes that commit.
type resolution struct {
	id    string
	shard ident.ShardID
}

// resolve starts to commit or roll back the abandoned transaction that holds the given lock (X7).
func (d *Dispatcher) resolve(lock *kvpb.TxnLock) {
	part := resolution{string(lock.Attempt.Id), d.cache.Table().FindHash(partition.Hash(lock.Hash)).Shard}
	d.startResolver(causeLock, part, d.coordinator.Resolve(lock))
}

// Adopt starts to complete the transactions that a store has reported as abandoned (X9). Stores send such lists
// without being asked. Adopt does not block.
func (d *Dispatcher) Adopt(list *kvpb.Response) {
	if d.cache.Table() == nil {
		return
	}
	for _, open := range list.GetOpenTxns().GetTxns() {
		if open.Attempt == nil {
			continue
		}
		what := resolution{id: string(open.Attempt.Id)}
		if !open.Committed {
			what.shard = ident.ShardID(open.Shard)
		}
		if resolver := d.coordinator.Adopt(open); resolver != nil {
			d.startResolver(causeAbandoned, what, resolver)
		}
	}
}

// startResolver starts a resolver. It does nothing if another resolver is already doing the same work, or if too many
// are running.
func (d *Dispatcher) startResolver(cause resolveCause, what resolution, resolver *transact.Resolver) {
	b := &d.background
	b.mu.Lock()
	if b.draining || b.resolving[cause][what] || len(b.resolving[cause]) == maxResolvers {
		b.mu.Unlock()
		return
	}
	if b.resolving[cause] == nil {
		b.resolving[cause] = map[resolution]bool{}
	}
	b.resolving[cause][what] = true
	b.mu.Unlock()

	d.startRun(&run{ctx: context.Background(), machine: resolver, done: func() {
		d.metrics.txns.recordResolver(cause, resolver)
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.resolving[cause], what)
	}})
}

// forget queues a TxnForget request.
func (d *Dispatcher) forget(a *kvpb.TxnAttempt) {
	b := &d.background
	b.mu.Lock()
	b.forgetter.Add(a)
	waiting := b.forgetter.Len()
	b.mu.Unlock()
	switch waiting {
	case 1:
		time.AfterFunc(forgetAfter, d.flushForgets)
	case maxUnforgotten:
		d.flushForgets()
	}
}

func (d *Dispatcher) flushForgets() {
	b := &d.background
	b.mu.Lock()
	steps := b.forgetter.Flush(time.Now().Add(forgetTimeout), d.cache.Table())
	b.active.Add(int64(len(steps)))
	b.mu.Unlock()
	for _, s := range steps {
		d.newStep(context.Background(), s, func(*flight, *kvpb.Response) { b.active.Add(-1) }).attempt()
	}
}

// Drain waits until the router's transactions have released their locks, and have told the shards to drop their
// commit records. It returns early if ctx ends. Call it after the listeners have finished their requests.
func (d *Dispatcher) Drain(ctx context.Context) {
	b := &d.background
	b.mu.Lock()
	b.draining = true
	b.mu.Unlock()
	b.awaitIdle(ctx)
	d.flushForgets()
	b.awaitIdle(ctx)
}

// awaitIdle waits until no background work on transactions is active, or ctx ends. It polls the counter b.active,
// which spares transactions the cost of signalling when they end.
func (b *background) awaitIdle(ctx context.Context) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for b.active.Load() > 0 && ctx.Err() == nil {
		<-tick.C
	}
}
