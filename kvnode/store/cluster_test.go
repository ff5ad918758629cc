package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster is three started stores over a network that loses nothing, with the
// test in the place of the placement driver. In real time, a pause of the process can cause an election. So tests run
// in virtual time, unless their goroutines spin or wait for a mutex, which would keep that time from advancing.
type cluster struct {
	t       testing.TB
	dir     string
	shards  int
	retain  int64 // bytes of log; 0: the default
	workers int
	spaces  int // that an engine takes; 0: the default
	// fault is told of a store that must stop; nil: none may.
	fault func(ident.StoreID, error)
	// refuse is how many snapshots are not taken.
	refuse atomic.Int64
	// losesTermChecks makes the network drop them. groupMessages counts what it carries for single Raft groups.
	losesTermChecks atomic.Bool
	groupMessages   atomic.Int64

	mu     sync.Mutex
	stores map[ident.StoreID]*Store
	parts  map[ident.StoreID]*parts

	// What a test may change before it starts a store.
	osBoot string
	disk   bool
	level  level.Level // at which the shards begin
	config func(*Config)

	fileBytes, budgetBytes int64

	// generation is that of requests; 0: the first. Cut are the commit indexes
	// beyond which stores hear of none, under mu.
	generation uint32
	cut        map[ident.StoreID]uint64
	// isolated is a store that hears nothing and is not heard, 0: none. Under mu.
	isolated ident.StoreID
}

// parts are a store's dependencies, which survive its restarts.
type parts struct {
	engine   *mem.Engine
	local    *localspace.Records
	segments *segment.Dir
	senders  *snapshot.Sender
	life     context.Context
	end      context.CancelFunc
}

func newCluster(t testing.TB, shards int) *cluster { return newClusterWith(t, shards, nil) }

func newClusterThatKeeps(t testing.TB, shards int, retain int64) *cluster {
	return newClusterWith(t, shards, func(c *cluster) { c.retain = retain })
}

func newClusterWith(t testing.TB, shards int, change func(*cluster)) *cluster {
	c := &cluster{
		t: t, dir: t.TempDir(), shards: shards, osBoot: "boot", workers: 2, config: func(*Config) {}, fileBytes: 1 << 20, budgetBytes: 32 << 20,
		stores: map[ident.StoreID]*Store{}, parts: map[ident.StoreID]*parts{}, level: level.Oldest,
	}
	if change != nil {
		change(c)
	}
	for id := ident.StoreID(1); id <= 3; id++ {
		c.start(id, mem.New(mem.Options{MaxSpaces: c.spaces}))
	}
	t.Cleanup(func() {
		for id := range c.parts {
			c.stop(id)
		}
	})
	c.form()
	return c
}

// Send implements Network.
func (c *cluster) Send(to ident.StoreID, envelopes []transport.Envelope) int {
	c.mu.Lock()
	s := c.stores[to]
	if to == c.isolated || envelopes[0].From.Store() == c.isolated {
		s = nil
	}
	c.mu.Unlock()
	if s == nil {
		return len(envelopes)
	}
	copies := append([]transport.Envelope(nil), envelopes...)
	if c.losesTermChecks.Load() {
		copies = slices.DeleteFunc(copies, func(e transport.Envelope) bool { return e.TermCheck != nil })
	}
	for i := range copies {
		if copies[i].Shard != 0 && copies[i].TermCheck == nil {
			c.groupMessages.Add(1)
		}
		b := copies[i].Message.Marshal()
		if err := copies[i].Message.Unmarshal(b); err != nil {
			panic(err)
		}
		c.mu.Lock()
		c.limitCommit(to, &copies[i])
		c.mu.Unlock()
	}
	s.Deliver(copies)
	return 0
}

func (*cluster) AwaitSenders() {}

// isolate lets no messages reach or leave a store, or all if it is 0.
func (c *cluster) isolate(id ident.StoreID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isolated = id
}

func (c *cluster) start(id ident.StoreID, e *mem.Engine) {
	c.t.Helper()
	local, err := localspace.Open(e, localspace.Start{OSBoot: c.osBoot, Random: rand.Uint64})
	c.must(err)
	c.must(local.Admit(7, id))
	dir := filepath.Join(c.dir, fmt.Sprint(id))
	segments, err := segment.Open(segment.Options{
		Path: dir, Boot: ident.Boot(local.Boot.Boot), Workers: c.workers, BudgetBytes: c.budgetBytes, FileBytes: c.fileBytes,
		Owner: segment.Owner{Cluster: 7, Store: id, OSBoot: c.osBoot}, Disk: c.disk,
	})
	c.must(err)
	senders, err := snapshot.NewSender(snapshot.Config{Open: c.open(id)})
	c.must(err)
	config := Config{
		Cluster: 7, Store: id, Boot: ident.Boot(local.Boot.Boot), Local: local, Engine: e, Network: c,
		Segments: segments, LogDir: dir, Workers: c.workers, Readers: 2, TickEvery: 5 * time.Millisecond,
		Suspect:      local.Suspect(),
		Permit:       func([]ident.StoreID) bool { return true },
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
		Fault:        func(err error) { c.faulted(id, err) },
		RetainBytes:  c.retain, Snapshots: carrierFunc(func(j *snapshot.Job) bool { return c.refuse.Add(-1) < 0 && senders.Carry(j) }),
	}
	c.config(&config)
	s, err := Open(config)
	c.must(err)
	life, end := context.WithCancel(context.Background())
	c.mu.Lock()
	c.stores[id], c.parts[id] = s, &parts{e, local, segments, senders, life, end}
	c.mu.Unlock()
	s.Start()
}

// stop crashes a store and returns its engine.
func (c *cluster) stop(id ident.StoreID) *mem.Engine {
	return c.end(id, func(s *Store) error {
		s.halt()
		s.release()
		return nil
	})
}

func (c *cluster) end(id ident.StoreID, how func(*Store) error) *mem.Engine {
	c.mu.Lock()
	s, p := c.stores[id], c.parts[id]
	delete(c.stores, id)
	delete(c.parts, id)
	c.mu.Unlock()
	p.end()
	p.senders.Close()
	c.must(how(s))
	p.local.Close()
	c.must(p.segments.Close())
	return p.engine
}

func (c *cluster) restart(id ident.StoreID) { c.start(id, c.stop(id).ProcessCrash()) }

func (c *cluster) must(err error) {
	if err != nil {
		c.t.Helper()
		c.t.Fatal(err)
	}
}

// form instructs all stores to reserve and to form every shard, until they run.
func (c *cluster) form() {
	members := make([][]*metapb.Peer, c.shards+1)
	c.eventually("every shard runs on every store", func() bool {
		running := 0
		for id, s := range c.stores {
			for i := 1; i <= c.shards; i++ {
				s.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: uint64(i), Version: 1}, Step: &pdpb.Order_Reserve{}})
			}
			for _, r := range s.Report() {
				if r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING {
					running++
				}
				if m := members[r.Shard]; len(m) < 3 && !hasStore(m, id) {
					members[r.Shard] = append(m, &metapb.Peer{Id: r.Peer, Store: uint64(id)})
				}
			}
		}
		for i, m := range members {
			if len(m) == 3 {
				c.instructForm(uint64(i), m)
			}
		}
		return running == 3*c.shards
	})
}

func (c *cluster) instructForm(shard uint64, members []*metapb.Peer) {
	for _, s := range c.stores {
		s.Execute(&pdpb.Order{Step: &pdpb.Order_Form{}, Shard: &metapb.Shard{
			Id: shard, Version: 1, Generation: 1, Formation: &metapb.Formation{Generation: 1, Members: members, Level: uint32(c.level)},
		}})
	}
}

func hasStore(peers []*metapb.Peer, id ident.StoreID) bool {
	for _, p := range peers {
		if p.Store == uint64(id) {
			return true
		}
	}
	return false
}

func (c *cluster) eventually(what string, holds func() bool) {
	c.t.Helper()
	waittest.Until(c.t, what, holds)
}

// call asks one store once.
func (c *cluster) call(id ident.StoreID, shard uint64, r *kvpb.Request) *kvpb.Response {
	r.Target = &kvpb.Target{Shard: shard, Epoch: &metapb.Epoch{Generation: max(1, c.generation), Version: 1}}
	responses := make(chan *kvpb.Response, 1)
	c.stores[id].Submit(&Request{Call: r, Respond: func(_ *Request, a *kvpb.Response) { responses <- a }})
	return <-responses
}

// ask retries a call until a leader answers with an outcome. The call may apply twice, because
// the leader may change.
func (c *cluster) ask(shard uint64, r *kvpb.Request) *kvpb.Response {
	var resp *kvpb.Response
	c.eventually("an outcome", func() bool {
		for id := range c.stores {
			resp = c.call(id, shard, r)
			if k := resp.GetError().GetKind(); k != kvpb.Kind_KIND_REFUSED && k != kvpb.Kind_KIND_UNKNOWN {
				return true
			}
		}
		return false
	})
	return resp
}

func putCall(key, value string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

func getCall(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func TestGetReturnsThePutValue(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 4)
		for shard := uint64(1); shard <= 4; shard++ {
			key := fmt.Sprint("key", shard)
			if a := c.ask(shard, putCall(key, "v")); !a.GetPut().GetApplied() {
				t.Fatalf("put: %v", a)
			}
			if a := c.ask(shard, getCall(key)); string(a.GetGet().GetValue()) != "v" {
				t.Fatalf("get: %v", a)
			}
		}
	})
}

func TestRestartKeepsReplicaIDs(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 4)
		for i := range 50 {
			c.ask(uint64(i%4+1), putCall(fmt.Sprint("key", i), "before"))
		}
		names := func() (peers []uint64) {
			for _, r := range c.stores[1].Report() {
				peers = append(peers, r.Peer)
			}
			return peers
		}
		before := fmt.Sprint(names())
		c.restart(1)
		if after := fmt.Sprint(names()); after != before {
			t.Fatalf("names %v became %v", before, after)
		}
		for _, id := range []ident.StoreID{1, 2, 3} {
			c.restart(id) // all of them, one after another
		}
		for i := range 50 {
			if a := c.ask(uint64(i%4+1), getCall(fmt.Sprint("key", i))); string(a.GetGet().GetValue()) != "before" {
				t.Fatalf("key%d after the restarts: %v", i, a)
			}
		}
	})
}
