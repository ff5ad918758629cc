package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// lateWatchers is the maximum random delay before the test starts its second watch on each protocol. The first watch
// starts before the fault, and the delay makes the second start during the fault.
const lateWatchers = 800 * time.Millisecond

// watcher watches the workload's keys over one protocol, during one fault. It receives their current state first, and
// then the changes.
type watcher struct {
	name   string
	mirror *verdict.Mirror
}

// watchCounts holds the statistics of all watches in the run.
type watchCounts struct {
	watchers int
	verdict.Counts
}

// startWatchers starts two watchers for each protocol that has watches: one now, and one during the fault.
func (o *observers) startWatchers(ctx context.Context, names []string, r *rand.Rand) error {
	var first []*watcher
	for _, name := range names {
		d, err := protocols.Open(ctx, name, o.cluster.router.entry)
		if err != nil {
			return err
		}
		o.running.Go(func() {
			<-ctx.Done()
			_ = d.Close() // Ignore the error, because the watches are no longer needed.
		})
		if by, ok := d.(protocols.Watcher); ok {
			first = append(first, o.watch(ctx, by, "the watcher by "+name, 0))
			o.watch(ctx, by, "the late watcher by "+name, time.Duration(r.Int64N(int64(lateWatchers))))
		}
	}
	return o.expect(ctx, "a watch does not begin", func(context.Context) error {
		return each(first, (*verdict.Mirror).Ready)
	})
}

func (o *observers) watch(ctx context.Context, by protocols.Watcher, name string, delay time.Duration) *watcher {
	w := &watcher{name: name, mirror: verdict.NewMirror(o.prefix + "hammer/")}
	o.watchers = append(o.watchers, w)
	o.start(ctx, name, func() error {
		select {
		case <-time.After(delay):
			return by.Watch(ctx, o.prefix, w.mirror.Apply)
		case <-ctx.Done():
			return nil
		}
	})
	return w
}

// The function "each" runs the given check on every watcher's copy of the keys, and returns the first error. If a
// watcher has already received a wrong event, the function returns a fatal error instead.
func each(watchers []*watcher, check func(*verdict.Mirror) error) error {
	var first error
	for _, w := range watchers {
		err := check(w.mirror)
		if violation := w.mirror.Violation(); violation != nil {
			return launch.Fatal(fmt.Errorf("%s: %w", w.name, violation))
		}
		if err != nil && first == nil {
			first = fmt.Errorf("%s: %w", w.name, err)
		}
	}
	return first
}

// checkWatchers waits until each watcher's state equals the cluster's final state. It reads the cluster again for
// each comparison, because a write with an unknown outcome may still take effect.
func (o *observers) checkWatchers(ctx context.Context) error {
	err := o.expect(ctx, "a watch is wrong", func(ctx context.Context) error {
		var end []client.Record
		for record, err := range o.cluster.kv.Scan(ctx, client.Range{Prefix: []byte(o.prefix), Loose: true}) {
			if err != nil {
				return err
			}
			end = append(end, record)
		}
		return each(o.watchers, func(m *verdict.Mirror) error { return m.Equals(end) })
	})
	if err != nil {
		return err
	}
	now, err := o.cluster.histories(ctx)
	if err != nil {
		return err
	}
	lost := now.lostSince(o.before)
	sum := &o.cluster.watched
	for _, w := range o.watchers {
		counts := w.mirror.Counts()
		if counts.HistoryGone > 0 && !lost {
			return Found{w.name + " got HISTORY_GONE, although no recovery has reported a loss"}
		}
		sum.watchers++
		sum.Changes += counts.Changes
		sum.HistoryGone += counts.HistoryGone
	}
	return nil
}

// histories records which shards have had a recovery that may have lost writes. After such a recovery, a watch may
// fail to resume. The test treats any other failure to resume as a bug.
//
// In production, a watch also fails to resume if the stores have trimmed old changes. That cannot happen here,
// because the test of one fault is short and writes little.
type histories struct {
	// newestLoss identifies each shard's latest recovery that may have lost writes. The value is the generation that
	// this recovery started, or zero if the shard has had no such recovery.
	newestLoss map[uint64]uint32
	parents    map[uint64]uint64 // the parent of each shard that a split has made
}

func (c *cluster) histories(ctx context.Context) (histories, error) {
	h := histories{newestLoss: map[uint64]uint32{}, parents: map[uint64]uint64{}}
	pd := c.placement()
	defer pd.Close()
	return h, launch.Await(ctx, mendTakes, func(ctx context.Context) error {
		list, err := pd.ListShards(ctx)
		for _, s := range list.GetShards() {
			if s.Shard.GetGeneration() > 0 { // Skip the children of an unfinished split, which still have generation 0.
				h.newestLoss[s.Shard.Id] = s.Shard.GetFormation().NewestLoss()
				h.parents[s.Shard.Id] = s.Shard.Parent
			}
		}
		return err
	})
}

// lostSince compares h with an earlier record of the shards' recoveries. It reports whether any shard has since had a
// recovery that may have lost writes.
func (h histories) lostSince(before histories) (lost bool) {
	for shard, loss := range h.newestLoss {
		_, existed := before.newestLoss[shard]
		for ; !existed && shard != 0; _, existed = before.newestLoss[shard] {
			// A split has created this shard since "before" was recorded, so look up its parent instead. A child
			// inherits its parent's losses, and these must not count as new.
			shard = h.parents[shard]
		}
		lost = lost || loss > before.newestLoss[shard]
	}
	return lost
}
