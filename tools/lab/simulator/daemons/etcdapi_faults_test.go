package daemons

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

const (
	loadClients = 4
	loadKeys    = 6
	// All clients begin a few calls at each multiple of this time, so that their calls overlap.
	loadInterval = 500 * time.Millisecond
)

// Clients read, write, watch and compact through every fault below, in a random order. Only the restart of all stores may skip revisions. None may
// end a watch or revoke a renewed lease. etcdapi_history_test.go judges the calls.
func TestEtcdAPIKeepsItsGuaranteesThroughFaults(t *testing.T) {
	slowtest.Skip(t)
	forEachEtcdSeed(t, func(t *testing.T, seed uint64) {
		if seed%2 == 1 { // Swaps are divided then.
			t.Cleanup(threshold.UseTiny())
		}
		withEtcd(t, 4, func(s *etcdScene) {
			random := rand.New(rand.NewPCG(seed, 0))
			lease := s.grant(60)
			renewals, err := s.newClient(s.routers...).KeepAlive(s.ctx, lease)
			s.must(err)
			go func() {
				for range renewals {
				}
			}()
			load := startEtcdLoad(s, seed)
			s.put("leased", "", clientv3.WithLease(lease))
			for _, fault := range shuffled(random, etcdFaults(s)) {
				time.Sleep(loadInterval + time.Duration(random.Int64N(int64(40*time.Millisecond)))) // in virtual time, into the clients' calls
				s.t.Log(fault.name)
				fault.inject()
				s.awaitHealth()
				load.awaitProgress()
				load.compact()
			}
			revision := load.finish()
			if s.get("leased").Count != 1 {
				s.t.Error("the renewed lease is revoked")
			}
			s.compact(revision)
			// The lease has a record, a timer and an attachment.
			s.awaitOnlyKeys(int(s.get("", clientv3.WithPrefix()).Count) + 1)
		})
	})
}

type etcdFault struct {
	name   string
	inject func()
}

func etcdFaults(s *etcdScene) []etcdFault {
	const lasts = 12 * time.Second
	trouble := func(m *machine, t pairs.Trouble) {
		defer m.Begin(t)()
		time.Sleep(lasts) // in virtual time
	}
	return []etcdFault{
		{"the leader changes", s.transferLeader},
		{"the leading replica moves", s.moveLeader},
		{"the shard splits", s.split},
		{"the leader is killed", func() { s.restart(lasts, s.locate().leader) }},
		{"the leader is cut off", func() { trouble(s.locate().leader, pairs.CutOff) }},
		{"the leader's disk hangs", func() { trouble(s.locate().leader, pairs.HungDisk) }},
		{"all stores are killed", func() { s.restart(time.Second, s.stores...) }},
		{"a router is killed", func() { s.restart(lasts, s.routers[0]) }},
		{"a router is cut off", func() { trouble(s.routers[1], pairs.CutOff) }},
		{"both routers are killed", func() { s.restart(time.Second, s.routers...) }},
		{"the placement driver and the leader are killed", func() { s.restart(lasts, s.driver, s.locate().leader) }},
	}
}

// etcdLoad runs clients and watchers until finish.
type etcdLoad struct {
	*etcdScene
	stop    context.CancelFunc
	running sync.WaitGroup
	// clock orders the beginnings and ends of calls.
	clock atomic.Int64

	mu       sync.Mutex
	calls    []etcdCall
	watchers []*etcdWatcher
	floor    int64
}

func startEtcdLoad(s *etcdScene, seed uint64) *etcdLoad {
	l := &etcdLoad{etcdScene: s}
	s.progressEvery = loadInterval + 3*time.Millisecond // so that it falls on different steps of the calls
	for _, routers := range [][]*machine{s.routers, s.routers[:1], s.routers[1:]} {
		l.startWatcher(s.newClient(routers...), "", 2)
	}
	l.startWatcher(s.newClient(s.routers...), loadKey(0), 2)
	ctx, stop := context.WithCancel(s.ctx)
	l.stop = stop
	for n := range loadClients {
		c := &etcdLoadClient{kv: s.newClient(s.routers[n%2]), name: fmt.Sprint("c", n), random: rand.New(rand.NewPCG(seed, uint64(1+n)))}
		l.running.Go(func() {
			for pause(ctx, time.Until(time.Now().Truncate(loadInterval).Add(loadInterval))) == nil {
				for range 3 {
					l.record(c)
				}
			}
		})
	}
	s.t.Cleanup(l.running.Wait)
	return l
}

func (l *etcdLoad) record(c *etcdLoadClient) {
	ctx, cancel := context.WithTimeout(l.ctx, 5*time.Second)
	defer cancel()
	began := l.clock.Add(1)
	call := c.call(ctx)
	call.began, call.ended = began, l.clock.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, call)
}

func (l *etcdLoad) startWatcher(c *clientv3.Client, prefix string, from int64) {
	w := &etcdWatcher{prefix: prefix, from: from, complete: from - 1}
	l.mu.Lock()
	l.watchers = append(l.watchers, w)
	l.mu.Unlock()
	responses := l.watch(c, prefix, from)
	go func() {
		for r := range responses {
			l.mu.Lock()
			w.add(r)
			l.mu.Unlock()
		}
	}()
}

// awaitProgress waits until each watcher has all events up to the present, and each router has served a new write.
func (l *etcdLoad) awaitProgress() {
	l.t.Helper()
	var revision int64
	for _, c := range []*clientv3.Client{l.a, l.b} {
		l.await(time.Second, func() error {
			r, err := c.Put(l.ctx, "progress", "")
			if err == nil {
				revision = r.Header.Revision
			}
			return err
		})
	}
	l.await(time.Second, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, w := range l.watchers {
			if l.must(w.err); w.complete < revision {
				return fmt.Errorf("watcher %d is at revision %d of %d", i, w.complete, revision)
			}
		}
		return nil
	})
}

// compact keeps some of the history that all watchers have passed. A new watcher of one key then reads it from the store.
func (l *etcdLoad) compact() {
	l.mu.Lock()
	passed := slices.MinFunc(l.watchers, func(a, b *etcdWatcher) int { return int(a.complete - b.complete) }).complete
	floor, events := int64(0), l.watchers[0].events
	for i := 30; i < len(events) && events[i].Kv.ModRevision <= passed; i++ {
		floor = events[i-30].Kv.ModRevision
	}
	l.mu.Unlock()
	if floor > l.floor {
		l.floor = floor
		l.etcdScene.compact(floor)
		l.startWatcher(l.b, loadKey(int(floor%loadKeys)), floor+1)
	}
}

// finish stops the clients, judges their calls and the watchers' events, and returns the last revision.
func (l *etcdLoad) finish() int64 {
	l.stop()
	l.running.Wait()
	l.awaitProgress()
	l.mu.Lock()
	defer l.mu.Unlock()
	history, err := newEtcdHistory(l.watchers[0].events)
	l.must(err)
	for i, w := range l.watchers {
		if err := history.checkWatcher(w); err != nil {
			l.t.Errorf("watcher %d: %v", i, err)
		}
	}
	l.must(history.checkCalls(l.calls))
	if history.skips != 1 {
		l.t.Errorf("the revision has skipped %d times, want once", history.skips)
	}
	counts := map[string]int{}
	for _, call := range l.calls {
		if call.err != nil {
			call.kind = "failed"
		}
		counts[call.kind]++
	}
	l.t.Log(len(history.revisions), "revisions; calls:", counts)
	for _, kind := range []string{"put", "swap", "lost swap", "list", "old list", "two gets", "failed"} {
		if counts[kind] == 0 {
			l.t.Errorf("the history has no call of the kind %q", kind)
		}
	}
	return history.revision()
}

func loadKey(n int) string { return fmt.Sprint("k/", n) }

// etcdLoadClient makes one call at a time. Each write has a value of its own.
type etcdLoadClient struct {
	kv     *clientv3.Client
	name   string
	random *rand.Rand
	writes int
	// seen is its latest list.
	seen *pb.RangeResponse
}

func (c *etcdLoadClient) call(ctx context.Context) etcdCall {
	order := c.random.Perm(loadKeys)
	key, other := loadKey(order[0]), loadKey(order[1])
	c.writes++
	value := fmt.Sprint(c.name, "-", c.writes)
	switch c.random.IntN(6) {
	case 0:
		return c.put(ctx, key, value)
	case 1, 2:
		return c.swap(ctx, key, other, value)
	case 3:
		return c.getTwo(ctx, key, other)
	case 4:
		return c.list(ctx, "old list", max(1, c.seen.GetHeader().GetRevision()-c.random.Int64N(60)))
	}
	return c.list(ctx, "list", 0)
}

func (c *etcdLoadClient) put(ctx context.Context, key, value string) etcdCall {
	r, err := c.kv.Put(ctx, key, value, clientv3.WithPrevKV())
	if err != nil {
		return etcdCall{kind: "put", value: value, err: err}
	}
	return etcdCall{kind: "put", value: value, revision: r.Header.Revision, check: func(h *etcdHistory) error {
		return sameKeys([]*mvccpb.KeyValue{r.PrevKv}, []*mvccpb.KeyValue{h.find(key, r.Header.Revision-1)})
	}}
}

// swap writes one key and deletes another, if the first is as the client has last seen it. In both cases it lists the keys.
func (c *etcdLoadClient) swap(ctx context.Context, key, other, value string) etcdCall {
	var seen int64
	for _, kv := range c.seen.GetKvs() {
		if string(kv.Key) == key {
			seen = kv.ModRevision
		}
	}
	list := clientv3.OpGet("k/", clientv3.WithPrefix())
	always := clientv3.Compare(clientv3.Version("k/"), ">", -1).WithPrefix()
	r, err := c.kv.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", seen), always).
		Then(clientv3.OpPut(key, value), clientv3.OpPut("progress", ""), clientv3.OpDelete(other), list).Else(list).Commit()
	if err != nil {
		return etcdCall{kind: "swap", value: value, err: err}
	}
	c.seen = r.Responses[len(r.Responses)-1].GetResponseRange()
	call, kvs, before := etcdCall{kind: "swap", value: value, revision: r.Header.Revision}, c.seen.Kvs, r.Header.Revision-1
	if !r.Succeeded {
		call.kind, call.refused, before = "lost swap", true, r.Header.Revision
	}
	call.check = func(h *etcdHistory) error {
		if kv := h.find(key, before); r.Succeeded != ((kv == nil && seen == 0) || (kv != nil && kv.ModRevision == seen)) {
			return fmt.Errorf("it has compared %v with revision %d", kv, seen)
		}
		if r.Succeeded && h.find(other, r.Header.Revision) != nil {
			return errors.New("its deletion is missing")
		}
		return sameKeys(kvs, h.list("k/", r.Header.Revision))
	}
	return call
}

func (c *etcdLoadClient) getTwo(ctx context.Context, key, other string) etcdCall {
	r, err := c.kv.Txn(ctx).Then(clientv3.OpGet(key), clientv3.OpGet(other, clientv3.WithSerializable())).Commit()
	if err != nil {
		return etcdCall{kind: "two gets", err: err}
	}
	return etcdCall{kind: "two gets", revision: r.Header.Revision, check: func(h *etcdHistory) error {
		got := slices.Concat(r.Responses[0].GetResponseRange().Kvs, r.Responses[1].GetResponseRange().Kvs)
		return sameKeys(got, slices.Concat(h.list(key, r.Header.Revision), h.list(other, r.Header.Revision)))
	}}
}

func (c *etcdLoadClient) list(ctx context.Context, kind string, revision int64) etcdCall {
	const limit = loadKeys - 2
	r, err := c.kv.Get(ctx, "k/", clientv3.WithPrefix(), clientv3.WithRev(revision), clientv3.WithLimit(limit))
	if errors.Is(err, rpctypes.ErrFutureRev) {
		// The client has seen that revision, so the call is wrong.
		return etcdCall{kind: kind + " of a future revision", revision: revision - 1, check: func(*etcdHistory) error { return err }}
	}
	if err != nil {
		return etcdCall{kind: kind, err: err}
	}
	if revision == 0 {
		c.seen, revision = (*pb.RangeResponse)(r), r.Header.Revision
	}
	return etcdCall{kind: kind, revision: r.Header.Revision, check: func(h *etcdHistory) error {
		want := h.list("k/", revision)
		if r.Count != int64(len(want)) || r.More != (len(want) > limit) {
			return fmt.Errorf("it counts %d keys of %d, and has more: %t", r.Count, len(want), r.More)
		}
		return sameKeys(r.Kvs, want[:min(limit, len(want))])
	}}
}
