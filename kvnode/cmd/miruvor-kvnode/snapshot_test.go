package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// rig is three stores over RocksDB and TCP, with the test in the place of the
// placement driver.
type rig struct {
	t      *testing.T
	dir    string
	nodes  map[ident.StoreID]*node
	rate   int64
	places map[ident.StoreID]string
}

// node is one process life of a store, but for the process.
type node struct {
	id        ident.StoreID
	engine    *rocks.Engine
	local     *localspace.Records
	segments  *segment.Dir
	transport *transport.Transport
	snapshots *snapshot.Sender
	server    *grpc.Server
	hops      *hop.Server
	*store.Store
}

const testCluster = ident.ClusterID(7)

// Of the log the stores keep so much, and no more.
const keptLog = 2 << 20

func newRig(t *testing.T, rate int64) *rig {
	r := &rig{t: t, dir: t.TempDir(), nodes: map[ident.StoreID]*node{}, rate: rate, places: map[ident.StoreID]string{}}
	t.Cleanup(func() {
		for id := range r.nodes {
			r.stop(id)
		}
	})
	for id := ident.StoreID(1); id <= 3; id++ {
		r.start(id)
	}
	r.form()
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) start(id ident.StoreID) {
	r.t.Helper()
	dir := filepath.Join(r.dir, fmt.Sprint(id))
	n := &node{id: id}
	var err error
	n.engine, err = rocks.Open(rocks.Config{Dir: filepath.Join(dir, "db")})
	r.must(err)
	n.local, err = localspace.Open(n.engine, localspace.Start{OSBoot: "os", Random: rand.Uint64})
	r.must(err)
	r.must(n.local.Admit(testCluster, id))
	boot := ident.Boot(n.local.Boot.Boot)
	n.segments, err = segment.Open(segment.Options{
		Path: filepath.Join(dir, "log"), Boot: boot, Workers: 1, BudgetBytes: 64 << 20,
		Owner: segment.Owner{Cluster: testCluster, Store: id, OSBoot: "os"},
	})
	r.must(err)
	if r.places[id] == "" {
		ports, err := listen.FreePorts(1) // it stays free while the store is away
		r.must(err)
		r.places[id] = fmt.Sprintf("127.0.0.1:%d", ports[0])
	}
	n.transport, err = transport.New(transport.Config{
		Cluster: testCluster, Store: id, Life: transport.Life{Boot: boot, Nonce: n.local.Boot.Nonce}, Host: n,
		Addr: r.places[id], ReconnectMax: 50 * time.Millisecond,
	})
	r.must(err)
	log := slog.New(slog.NewTextHandler(r.t.Output(), nil))
	n.snapshots, err = snapshot.NewSender(snapshot.Config{
		BytesPerSecond: r.rate, Log: log,
		Open: func(ctx context.Context, to ident.StoreID, h *peerpb.SnapshotHeader) (snapshot.Stream, error) {
			return n.transport.OpenSnapshot(ctx, to, h)
		},
	})
	r.must(err)
	n.Store, err = store.Open(store.Config{
		Cluster: testCluster, Store: id, Boot: boot, Local: n.local, Engine: n.engine, Network: n.transport,
		Segments: n.segments, LogDir: dir, Workers: 1, Readers: 1, TickEvery: 10 * time.Millisecond, RetainBytes: keptLog,
		Permit: func([]ident.StoreID) bool { return true }, Snapshots: n.snapshots,
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
		Fault:        func(err error) { panic(err) }, Log: log,
	})
	r.must(err)
	r.serve(n)
}

// serve lets the node speak, at the address that it had before.
func (r *rig) serve(n *node) {
	listener, err := net.Listen("tcp", r.places[n.id])
	r.must(err)
	n.hops = hop.NewServer()
	n.transport.Register(n.hops)
	n.server = grpc.NewServer(n.hops.WrapCredentials(insecure.NewCredentials()))
	go func() { _ = n.server.Serve(listener) }()
	n.Start()
	r.nodes[n.id] = n
	for _, each := range r.nodes {
		each.transport.SetStores(r.places)
	}
}

func (r *rig) stop(id ident.StoreID) {
	n := r.nodes[id]
	delete(r.nodes, id)
	n.transport.Close()
	n.server.Stop()
	n.hops.Close()
	n.snapshots.Close()
	n.Store.Close()
	n.local.Close()
	r.must(n.segments.Close())
	r.must(n.engine.Close())
}

// Deliver and its neighbours implement transport.Host.
func (n *node) Deliver(_ ident.StoreID, e []transport.Envelope) { n.Store.Deliver(e) }

func (n *node) Remember(id ident.StoreID, seen *metapb.BootMark) error {
	return n.local.SaveLife(id, seen)
}

func (n *node) Answered(ident.StoreID, error) {}

func (n *node) Snapshot(
	ctx context.Context, from ident.StoreID, h *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error),
) (*peerpb.SnapshotReceived, error) {
	return snapshot.Receive(ctx, n.Store, nil, from, h, next)
}

// form makes one shard on all stores.
func (r *rig) form() {
	var members []*metapb.Peer
	for _, n := range r.nodes {
		n.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: 1, Version: 1}, Step: &pdpb.Order_Reserve{}})
		r.eventually("a name", func() bool { return len(n.Report()) == 1 })
		members = append(members, &metapb.Peer{Id: n.Report()[0].Peer, Store: uint64(n.id)})
	}
	for _, n := range r.nodes {
		n.Execute(&pdpb.Order{Step: &pdpb.Order_Form{}, Shard: &metapb.Shard{
			Id: 1, Version: 1, Generation: 1, Formation: &metapb.Formation{Generation: 1, Members: members, Level: uint32(level.Oldest)},
		}})
	}
	r.eventually("a leader", func() bool { return r.leader() != nil })
}

func (r *rig) eventually(what string, holds func() bool) {
	r.t.Helper()
	waittest.Until(r.t, what, holds)
}

func (r *rig) leader() *node {
	for _, n := range r.nodes {
		for _, report := range n.Report() {
			if report.Leader == report.Peer && report.Leader != 0 {
				return n
			}
		}
	}
	return nil
}

func (n *node) report() *pdpb.ReplicaReport { return n.Report()[0] }

// fill puts values of 32 KiB under keys from on, and repeats what is refused.
func (r *rig) fill(from, to int) {
	r.t.Helper()
	var answered atomic.Int64
	room := make(chan struct{}, 64)
	for key := from; key < to; key++ {
		room <- struct{}{}
		r.put(key, func() { answered.Add(1); <-room })
	}
	r.eventually("all writes are answered", func() bool { return answered.Load() == int64(to-from) })
}

func (r *rig) put(key int, done func()) {
	leader := r.leader()
	if leader == nil {
		time.AfterFunc(20*time.Millisecond, func() { r.put(key, done) })
		return
	}
	leader.Submit(&store.Request{
		Call: &kvpb.Request{
			Target: &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}},
			Call:   &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: keyOf(key), Value: valueOf(key)}},
		},
		Respond: func(_ *store.Request, a *kvpb.Response) {
			if a.GetPut().GetApplied() {
				done()
				return
			}
			time.AfterFunc(20*time.Millisecond, func() { r.put(key, done) })
		},
	})
}

func keyOf(key int) []byte { return fmt.Appendf(nil, "key%08d", key) }

// valueOf does not compress.
func valueOf(key int) []byte {
	value := make([]byte, 32<<10)
	rng := rand.NewPCG(uint64(key), 1)
	for i := 0; i < len(value); i += 8 {
		binary.LittleEndian.PutUint64(value[i:], rng.Uint64())
	}
	return value
}

// holds reads the keys from the store's own engine.
func (r *rig) holds(n *node, keys int) {
	r.t.Helper()
	spaces := n.engine.Spaces()
	if len(spaces) != 2 || spaces[0] != engine.Local {
		r.t.Fatalf("store %v has the spaces %v, want one for its only replica", n.id, spaces)
	}
	view, err := n.engine.View(spaces[1])
	r.must(err)
	defer view.Release()
	for key := range keys {
		value, ok, err := view.Get(append([]byte{'d'}, keyOf(key)...))
		r.must(err)
		if !ok || !bytes.HasSuffix(value, valueOf(key)) {
			r.t.Fatalf("store %v lacks key %d, or has another value", n.id, key)
		}
	}
}

// led waits until a store leads and returns it.
func (r *rig) led() (leader *node) {
	r.t.Helper()
	r.eventually("a leader", func() bool { leader = r.leader(); return leader != nil })
	return leader
}

// follower is a store that does not lead.
func (r *rig) follower() ident.StoreID { return r.led().id%3 + 1 }

// anotherLeads has a store give its leadership away, if it leads.
func (r *rig) anotherLeads(id ident.StoreID) {
	r.t.Helper()
	r.eventually("another store leads", func() bool {
		l := r.leader()
		if l == nil || l.id != id {
			return l != nil
		}
		transferee := r.nodes[id%3+1]
		l.instruct(&pdpb.Order{Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{To: transferee.replica().Peer, ConfIndex: l.replica().ConfIndex}}})
		return false
	})
}

// caughtUp reports whether a store has applied as much as any.
func (r *rig) caughtUp(n *node) bool {
	for _, other := range r.nodes {
		if len(n.Report()) != 1 || n.report().Applied < other.replica().Applied {
			return false
		}
	}
	return true
}

// Two stores compact their logs while the third is down. It restarts with its old data and
// catches up by snapshot while writes continue.
func TestLaggingStoreGetsASnapshotAfterRestart(t *testing.T) {
	r := newRig(t, 64<<20)
	r.fill(0, 100)
	away := r.follower()
	r.stop(away)
	const keys = 600 // 19 MB, and 2 MB of log are kept
	r.fill(100, keys)
	r.start(away)
	n := r.nodes[away]
	r.fill(keys, keys+50)
	r.eventually("the store has caught up", func() bool { return r.caughtUp(n) })
	r.holds(n, keys+50)
	// And it counts: the leader may go.
	r.anotherLeads(away)
	r.stop(r.led().id)
	r.fill(keys+50, keys+60)
	r.stop(away)
	r.start(away) // from what is on its disk
	r.eventually("the store has caught up again", func() bool { return r.caughtUp(r.nodes[away]) })
	r.holds(r.nodes[away], keys+60)
	left, err := os.ReadDir(filepath.Join(r.dir, fmt.Sprint(away), "db", "staged"))
	if err == nil && len(left) > 0 {
		t.Errorf("%d staged directories are left", len(left))
	}
}

// How long 100 MB take; run it with -v -run Rate and MIRUVOR_MEASURE=1.
func TestRateOfASnapshot(t *testing.T) {
	if os.Getenv("MIRUVOR_MEASURE") == "" {
		t.Skip("a measurement: set MIRUVOR_MEASURE=1")
	}
	for _, rate := range []int64{64 << 20, 4 << 30} {
		t.Run(fmt.Sprintf("at most %d MiB/s", rate>>20), func(t *testing.T) {
			r := newRig(t, rate)
			away := r.follower()
			r.stop(away)
			const keys = 3200
			r.fill(0, keys)
			r.start(away)
			began := time.Now()
			n := r.nodes[away]
			r.eventually("the store has caught up", func() bool { return r.caughtUp(n) })
			t.Logf("%d MB: caught up %v after the start", keys*32/1000, time.Since(began).Round(time.Millisecond))
			r.holds(n, keys)
		})
	}
}
