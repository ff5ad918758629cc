package transport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const cluster ident.ClusterID = 0xc1

// waitTimeout is how long a test waits for what must happen.
const waitTimeout = time.Minute

// host records what the transport tells a store.
type host struct {
	refuses            int // a snapshot after so many chunks; 0: never
	mu                 sync.Mutex
	changed            chan struct{} // closed at every change
	frames             [][]transport.Envelope
	from               []ident.StoreID
	remembered         map[ident.StoreID]transport.Life
	rememberedSequence uint64
	replies            map[ident.StoreID]error
	welcomes           map[ident.StoreID]int
	unreachable        map[ident.StoreID]int
	suspected          ident.StoreID
	snapshots          []received

	forget error         // what Remember returns
	gate   chan struct{} // if not nil, Deliver waits for a token
	inside int           // calls of Deliver under way
}

func newHost() *host {
	return &host{
		changed:     make(chan struct{}),
		remembered:  map[ident.StoreID]transport.Life{},
		replies:     map[ident.StoreID]error{},
		welcomes:    map[ident.StoreID]int{},
		unreachable: map[ident.StoreID]int{},
	}
}

func (h *host) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *host) Deliver(from ident.StoreID, envelopes []transport.Envelope) {
	if h.gate != nil {
		h.change(func() { h.inside++ })
		<-h.gate
	}
	h.change(func() {
		h.inside--
		h.frames = append(h.frames, append([]transport.Envelope(nil), envelopes...))
		h.from = append(h.from, from)
	})
}

func (h *host) Remember(store ident.StoreID, seen *metapb.BootMark) error {
	var err error
	h.change(func() {
		if err = h.forget; err == nil {
			h.remembered[store] = transport.Life{Boot: ident.Boot(seen.Boot), Nonce: seen.Nonce}
			h.rememberedSequence = seen.Sequence
		}
	})
	return err
}

func (h *host) Answered(store ident.StoreID, err error) {
	h.change(func() {
		h.replies[store] = err
		if err == nil {
			h.welcomes[store]++
		}
	})
}

func (h *host) Unreachable(store ident.StoreID) { h.change(func() { h.unreachable[store]++ }) }

func (h *host) Suspect(store ident.StoreID) { h.change(func() { h.suspected = store }) }

// Snapshot counts the chunks of a snapshot as an installed one.
func (h *host) Snapshot(
	_ context.Context, from ident.StoreID, header *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error),
) (*peerpb.SnapshotReceived, error) {
	for n := 0; ; n++ {
		if _, err := next(); errors.Is(err, io.EOF) {
			h.change(func() { h.snapshots = append(h.snapshots, received{from, header.GetShard(), n}) })
			return &peerpb.SnapshotReceived{Installed: true}, nil
		} else if err != nil {
			return nil, err
		}
		if n+1 == h.refuses {
			return nil, errNoRoom
		}
	}
}

var errNoRoom = errors.New("no room left")

// received is a snapshot that came whole.
type received struct {
	from   ident.StoreID
	shard  uint64
	chunks int
}

// until waits for a condition on what was recorded. Tests run in virtual time, where it also lets the transports come
// to rest, so that their logs and metrics are current. Only benchmarks run in real time.
func (h *host) until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	late := time.After(waitTimeout)
	for {
		if _, virtual := t.(*testing.T); virtual {
			synctest.Wait()
		}
		h.mu.Lock()
		ok, changed := holds(), h.changed
		h.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("waited in vain: %s", what)
		}
	}
}

// messages waits for n messages and returns them in the order of arrival.
func (h *host) messages(t testing.TB, n int) []transport.Envelope {
	t.Helper()
	var all []transport.Envelope
	h.until(t, fmt.Sprintf("%d messages", n), func() bool {
		all = nil
		for _, f := range h.frames {
			all = append(all, f...)
		}
		return len(all) >= n
	})
	if len(all) != n {
		t.Fatalf("%d messages arrived, want %d", len(all), n)
	}
	return all
}

// node is a store with nothing but its transport.
type node struct {
	*transport.Transport
	host    *host
	id      ident.StoreID
	address string
	server  *grpc.Server
	hops    *hop.Server
	// credentials are those of the server.
	credentials credentials.TransportCredentials
	listener    net.Listener
	metrics     *prometheus.Registry
	log         *logBook
}

// logBook is a log that can be read while it is written.
type logBook struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBook) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// count returns how many lines hold the text.
func (l *logBook) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// configure changes the configuration of a node under test.
type configure func(*transport.Config)

func boot(b ident.Boot, nonce uint64) configure {
	return func(c *transport.Config) { c.Life = transport.Life{Boot: b, Nonce: nonce} }
}

// newNode returns a node that listens but does not serve: a peer that connects
// waits for its welcome.
func newNode(t testing.TB, id ident.StoreID, changes ...configure) *node {
	t.Helper()
	return newNodeAt(t, id, "127.0.0.1:0", changes...)
}

func newNodeAt(t testing.TB, id ident.StoreID, address string, changes ...configure) *node {
	t.Helper()
	listener, err := nettest.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{
		host: newHost(), id: id, listener: listener, address: listener.Addr().String(),
		hops: hop.NewServer(), credentials: insecure.NewCredentials(),
		metrics: prometheus.NewRegistry(), log: &logBook{},
	}
	config := transport.Config{
		Cluster: cluster, Store: id, Life: transport.Life{Boot: 1, Nonce: uint64(id)}, Host: n.host, Addr: n.address, Dial: nettest.Dial,
		ReconnectMin: time.Millisecond, ReconnectMax: 10 * time.Millisecond,
		Log: slog.New(slog.NewTextHandler(n.log, nil)), Metrics: n.metrics,
	}
	for _, change := range changes {
		change(&config)
	}
	if n.Transport, err = transport.New(config); err != nil {
		t.Fatal(err)
	}
	n.Register(n.hops)
	t.Cleanup(n.stop)
	return n
}

// serve begins to answer.
func (n *node) serve() *node {
	n.server = grpc.NewServer(n.hops.WrapCredentials(n.credentials))
	go n.server.Serve(n.listener)
	return n
}

// stop ends the process life of the node. It may be called twice.
func (n *node) stop() {
	n.Close()
	if n.server != nil {
		n.server.Stop()
	}
	n.hops.Close()
	n.listener.Close() // of a server that never served
}

// start returns a node that serves.
func start(t testing.TB, id ident.StoreID, changes ...configure) *node {
	t.Helper()
	return newNode(t, id, changes...).serve()
}

// knows makes n connect to the others.
func (n *node) knows(others ...*node) {
	addresses := map[ident.StoreID]string{n.id: n.address}
	for _, o := range others {
		addresses[o.id] = o.address
	}
	n.SetStores(addresses)
}

// welcomed waits until another store has welcomed n, and returns its life.
func (n *node) welcomed(t testing.TB, by *node) transport.Life {
	t.Helper()
	n.host.until(t, fmt.Sprintf("store %d welcomes store %d", by.id, n.id), func() bool { return n.host.welcomes[by.id] > 0 })
	life, ok := n.Handshaken(by.id)
	if !ok {
		t.Fatalf("the welcome of store %d was told but not kept", by.id)
	}
	return life
}

// metric reads a counter by name and labels, such as "direction=sent".
func (n *node) metric(t testing.TB, name string, labels ...string) float64 {
	t.Helper()
	families, err := n.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() != "miruvor_transport_"+name {
			continue
		}
	metrics:
		for _, m := range family.GetMetric() {
			for _, want := range labels {
				found := false
				for _, l := range m.GetLabel() {
					found = found || l.GetName()+"="+l.GetValue() == want
				}
				if !found {
					continue metrics
				}
			}
			return m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return 0
}

// sent waits until the node has counted so much as sent, which it does when it
// has left: it may arrive earlier. Then it is out of the queue, too.
func (n *node) sent(t testing.TB, name string, want float64) {
	t.Helper()
	for late := time.Now().Add(waitTimeout); n.metric(t, name, "direction=sent") < want; time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatalf("waited in vain for %v %s", want, name)
		}
	}
}

func peer(store ident.StoreID) ident.PeerID { return ident.NewPeerID(store, 1, 1) }

// heartbeat is a heartbeat numbered by its commit index.
func heartbeat(from, to ident.StoreID, number uint64) transport.Envelope {
	return envelope(from, to, raftmsg.Message{Type: raftpb.MsgHeartbeat, Term: 7, Commit: number})
}

// appending carries one entry with so many bytes.
func appending(from, to ident.StoreID, index uint64, bytes int) transport.Envelope {
	return envelope(from, to, raftmsg.Message{
		Type: raftpb.MsgApp, Term: 7, LogTerm: 7, Index: index - 1,
		Entries: raftmsg.Entries{{Term: 7, Index: index, Data: make([]byte, bytes)}}.Raft(),
	})
}

func envelope(from, to ident.StoreID, m raftmsg.Message) transport.Envelope {
	m.From, m.To = uint64(peer(from)), uint64(peer(to))
	return transport.Envelope{Shard: 17, Generation: 3, From: peer(from), To: peer(to), Message: m}
}

func beats(from, to ident.StoreID, n int) []transport.Envelope {
	var all []transport.Envelope
	for i := range n {
		all = append(all, heartbeat(from, to, uint64(i)))
	}
	return all
}
