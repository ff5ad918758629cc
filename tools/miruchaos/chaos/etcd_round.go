package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

const (
	etcdCallers, etcdRegisters = 4, 3
	// etcdLastCalls is how many calls of each caller must succeed after the fault. It then stops, so that it does not slow
	// down the long checks of other workloads.
	etcdLastCalls = 40
	// etcdPause follows a failure. It keeps the writes with unknown outcomes few enough to check.
	etcdPause = 250 * time.Millisecond
)

// etcdRound has the etcd's clients during one fault: callers on fresh keys, two watchers of all keys, and two holders of leases.
type etcdRound struct {
	*etcdRun
	history *history.History
	prefix  string
	watched [2]atomic.Int64 // the revision up to which each watcher knows the keys

	repaired           atomic.Bool
	stopWrites, cancel context.CancelFunc
	writing, watching  sync.WaitGroup
}

func (e *etcdRun) startRound(ctx context.Context, r *rand.Rand) *etcdRound {
	n := &etcdRound{etcdRun: e, history: history.New(), prefix: fmt.Sprintf("round/%d/", e.cluster.round)}
	ctx, n.cancel = context.WithCancel(ctx)
	writes, stop := context.WithCancel(ctx)
	n.stopWrites = stop
	from := e.checker.Highest()
	n.writing.Go(func() { _ = e.clients[0].Compact(writes, from) }) // It fails if a jump has compacted there.
	for i := range etcdCallers {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		n.writing.Go(func() { n.call(writes, i, own) })
	}
	// The second watcher usually begins during the fault, and must catch up.
	for i, delay := range []time.Duration{0, time.Duration(r.Int64N(int64(2 * lateWatchers)))} {
		n.watched[i].Store(from)
		n.watching.Go(func() { n.watch(ctx, i, delay) })
	}
	n.writing.Go(func() { n.holdLease(writes) })
	n.writing.Go(func() { _, _ = n.grant(writes) }) // This lease is abandoned.
	return n
}

func (n *etcdRound) client(i int) *protocols.Etcd { return n.clients[i%len(n.clients)] }

func (n *etcdRound) stop() {
	n.cancel()
	n.writing.Wait()
	n.watching.Wait()
}

func (n *etcdRound) call(ctx context.Context, caller int, r *rand.Rand) {
	last := memory{}
	for left := etcdLastCalls; left > 0 && ctx.Err() == nil; sleepRandom(r, 10, 30) {
		in := history.Input{Key: n.register(r.IntN(etcdRegisters)), Call: registerCalls[r.IntN(len(registerCalls))], Value: n.values.Add(1)}
		if in.Call == history.Swap {
			in.From = last[in.Key].Value
			if r.IntN(2) == 0 {
				in.Version = last[in.Key].Version
			}
		}
		out, err := n.do(caller, in)
		last.note(in, out, err)
		if err != nil {
			pauseFor(ctx, etcdPause)
		} else if n.repaired.Load() {
			left--
		}
	}
}

func (n *etcdRound) register(i int) string { return fmt.Sprint(n.prefix, i) }

func (n *etcdRound) do(caller int, in history.Input) (history.Output, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return n.history.Do(ctx, n.client(caller), caller, in)
}

func (n *etcdRound) watch(ctx context.Context, i int, delay time.Duration) {
	for ; pauseFor(ctx, delay); delay = launch.PollInterval {
		n.client(i).Watch(ctx, n.watched[i].Load(), func(revision int64) {
			n.watched[i].Store(revision)
			n.events.Add(1)
		})
	}
}

func (n *etcdRound) grant(ctx context.Context) (*protocols.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return n.client(1).Grant(ctx, fmt.Sprint(etcdLeasePrefix, n.values.Add(1)))
}

// holdLease renews a lease until ctx ends, and then revokes it. It takes another if an outage has ended the lease.
func (n *etcdRound) holdLease(ctx context.Context) {
	var lease *protocols.Lease
	for going := true; going; going = pauseFor(ctx, etcdPause) {
		if lease == nil {
			lease, _ = n.grant(ctx)
			continue
		}
		renewing, cancel := context.WithTimeout(ctx, callTimeout)
		if renewed, ended := lease.Renew(renewing); renewed {
			n.renewals.Add(1)
		} else if ended {
			lease = nil
		}
		cancel()
	}
	if lease != nil {
		revoking, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		_ = lease.Revoke(revoking) // If that fails, the lease is an abandoned one.
	}
}

// check judges the round once the cluster has recovered. If the fault may lose writes, the calls need not be linearizable, but
// the rules for revisions and watches hold.
func (n *etcdRound) check(ctx context.Context, lossy bool) error {
	c := n.cluster
	n.stopWrites()
	n.writing.Wait()
	for i := range etcdRegisters {
		err := c.expect(ctx, "the etcd cannot be read", func(context.Context) error {
			_, err := n.do(i, history.Input{Call: history.Read, Key: n.register(i)})
			return err
		})
		if err != nil {
			return err
		}
	}
	n.writes.add(n.history.Counts())
	lossy = lossy || n.restored
	if !lossy {
		if findings := n.history.Judge(checkTimeout); len(findings) > 0 {
			return fmt.Errorf("the etcd: %w", found(findings))
		}
	}
	if err := n.awaitWatchers(ctx); err != nil {
		return err
	}
	n.stop()
	shard, err := c.etcdShard(ctx)
	if err != nil {
		return err
	}
	boots, err := c.sumOfBoots(ctx)
	if err != nil {
		return err
	}
	jumped, err := n.checker.EndPeriod(verdict.Period{
		Jump: n.causeOfJump(shard), Restored: n.restored, Lossy: lossy, Skewed: c.config.has(ofClocks), Restarted: boots != n.boots,
	})
	if err != nil {
		return Found{fmt.Sprintf("the etcd: %v; it was in generation %d of shard %d, and is in generation %d of shard %d",
			err, n.shard.Generation, n.shard.Id, shard.Generation, shard.Id)}
	}
	if jumped {
		n.jumps++
	}
	n.shard, n.boots, n.restored = shard, boots, false
	return nil
}

func (n *etcdRound) awaitWatchers(ctx context.Context) error {
	revision := n.checker.Highest()
	return n.cluster.expect(ctx, "the etcd", func(context.Context) (err error) {
		if violation := n.checker.Violation(); violation != nil {
			return launch.Fatal(violation)
		}
		for i := range n.watched {
			if at := n.watched[i].Load(); at < revision {
				err = errors.Join(err, fmt.Errorf("a watch stays at revision %d of %d", at, revision))
			}
		}
		return err
	})
}

// pauseFor returns false as soon as ctx ends.
func pauseFor(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
