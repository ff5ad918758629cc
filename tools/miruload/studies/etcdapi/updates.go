package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	trimmingWriters = 8
	compactEvery    = 2 * time.Second
	// trimmingWindows lengthens a measurement, so that it has several compactions.
	trimmingWindows = 4
)

func (s *study) updates(ctx context.Context) (table result.Table, _ error) {
	systems, err := s.start(ctx)
	if err != nil {
		return table, err
	}
	table = result.Table{Title: "Watched updates", Numbers: 2, Intro: "An update is a Txn that compares a key's revision, and puts its next value. " +
		"One watch at each endpoint gets every update, with the previous value. No revision is compacted."}
	var all []*watchedUpdates
	for _, sys := range systems {
		all = append(all, s.watchUpdates(ctx, sys, slices.Max(s.Writers)))
	}
	for _, writers := range s.Writers {
		var loads []*runner.Load
		for _, u := range all {
			loads = append(loads, u.load(writers))
		}
		if err := s.Compare(ctx, loads...); err != nil {
			return table, err
		}
		addRows(&table, "update by "+plural.Of(writers, "client"), systems, loads)
	}
	return table, nil
}

// trimming measures one system after the other. Miruvor removes a revision a minute after its compaction, so in turns that work
// would fall into the other system's time, and go uncounted.
func (s *study) trimming(ctx context.Context) (table result.Table, _ error) {
	systems, err := s.start(ctx)
	if err != nil {
		return table, err
	}
	var loads []*runner.Load
	for _, sys := range systems {
		u := s.watchUpdates(ctx, sys, trimmingWriters)
		u.compacts = true
		l := u.load(trimmingWriters)
		s.Say("%v: warming up for %v", l, s.WarmUp)
		if _, err := l.Run(ctx, s.WarmUp); err != nil {
			return table, fmt.Errorf("%v: %w", l, err)
		}
		err := runner.Rounds(s.Runner, []*runner.Load{l}, func(l *runner.Load) error { return l.Measure(ctx, trimmingWindows*s.Window) })
		if err == nil {
			err = u.checkEvents(ctx)
		}
		if err != nil {
			return table, err
		}
		sys.cluster.Stop()
		loads = append(loads, l)
	}
	table = result.Table{Title: "Watched updates with trimming", Numbers: 2, Intro: fmt.Sprintf(
		"The same updates, while a client compacts every %v. Each system runs alone, for %v before it is measured in turns of %v.",
		compactEvery, s.WarmUp, trimmingWindows*s.Window)}
	addRows(&table, "update by "+plural.Of(trimmingWriters, "client"), systems, loads)
	return table, nil
}

// watchedUpdates is the keys that writers update in one system, and the watches of those keys.
type watchedUpdates struct {
	*system
	value string
	// revisions has the revision of each writer's key. Only that writer uses its element.
	revisions []int64
	made      atomic.Int64
	// seen counts the events of each watch.
	seen []atomic.Int64

	// If compacts is set, the first writer compacts to the revision that it had at its last compaction.
	compacts    bool
	compactedAt time.Time
	nextFloor   int64
}

func (s *study) watchUpdates(ctx context.Context, sys *system, writers int) *watchedUpdates {
	u := &watchedUpdates{system: sys, value: s.value(), revisions: make([]int64, writers), seen: make([]atomic.Int64, len(sys.clients))}
	for i, c := range sys.clients {
		// A watch ends when its client is closed. The first revision makes it independent of when it is registered.
		responses := c.Watch(ctx, podPrefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(1))
		go func() {
			for response := range responses {
				u.seen[i].Add(int64(len(response.Events)))
			}
		}()
	}
	return u
}

func (u *watchedUpdates) load(writers int) *runner.Load {
	name := fmt.Sprintf("updates by %s on %s", plural.Of(writers, "client"), u.name)
	return &runner.Load{Name: name, Cluster: u.cluster, Callers: writers, Call: u.update, Check: u.checkEvents}
}

func (u *watchedUpdates) update(ctx context.Context, writer int) error {
	key := podKey(writer)
	done, err := u.clientOf(writer).Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", u.revisions[writer])).
		Then(clientv3.OpPut(key, u.value)).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	if !done.Succeeded {
		return runner.CheckError{Err: fmt.Errorf("%s has lost revision %d, although no other client writes it", key, u.revisions[writer])}
	}
	u.revisions[writer] = done.Header.Revision
	u.made.Add(1)
	if !u.compacts || writer != 0 || time.Since(u.compactedAt) < compactEvery {
		return nil
	}
	floor := u.nextFloor
	u.compactedAt, u.nextFloor = time.Now(), done.Header.Revision
	if floor > 0 {
		_, err = u.clientOf(writer).Compact(ctx, floor)
	}
	return err
}

func (u *watchedUpdates) checkEvents(ctx context.Context) error {
	err := u.cluster.Await(ctx, 30*time.Second, func(context.Context) error {
		for i := range u.seen {
			if seen, made := u.seen[i].Load(), u.made.Load(); seen != made {
				return fmt.Errorf("a watch has %d events of %d updates", seen, made)
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		return runner.CheckError{Err: err}
	}
	return err
}
