package transport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// Envelope is one Raft message with the names that route it, what a new name
// asks for, a leader's word that its group sleeps, or the beat of a store.
type Envelope struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	Message    raftpb.Message
	// Join says that From asks to join the group, and that there is no message.
	Join bool
	// Sleep says that From leads the group and puts it to sleep. Of the message
	// only term, index and commit count: where To must stand to sleep as well.
	Sleep bool
	// Dead are the stores of members that From did not hear then.
	Dead []ident.StoreID
	// Nonce, if it is not 0, makes the envelope a beat: the store of From lives,
	// in the boot of From, and the life with this nonce.
	Nonce uint64
	// Clock is the wall clock of a beat's store, in ms since 1970.
	Clock uint64
	// Want says that From needs a state of the generation to begin with, and
	// that there is no message.
	Want bool
}

// Host is the store around the transport. Its methods are called from many
// goroutines and must not wait for the transport.
type Host interface {
	// Deliver hands over what a store sent, in its order and from one goroutine
	// at a time for each store. The slice is the transport's again when the
	// call returns; what the messages point to is the host's.
	Deliver(from ident.StoreID, envelopes []Envelope)
	// Remember keeps a higher life of a store, to be given as Config.Known in
	// lives to come. The handshake waits for it and fails with it.
	Remember(store ident.StoreID, life Life) error
	// Answered says what a store replied to this store's hello: welcome (nil)
	// or a *Refused. A refusal of the own life means that a later one has been
	// seen: this process runs on a stale or copied data directory.
	Answered(store ident.StoreID, err error)
	// Unreachable says that the stream to a store broke or could not be opened;
	// what was on its way may be lost. Raft wants to know.
	Unreachable(store ident.StoreID)
	// Snapshot takes a state that a store sends: header first, then what next
	// returns until io.EOF. It is called from many goroutines and ends when
	// the state is installed or refused, or with ctx.
	Snapshot(ctx context.Context, from ident.StoreID, header *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error)) (*peerpb.SnapshotReceived, error)
}

// Transport exchanges messages with the other stores of the cluster.
type Transport struct {
	config Config
	meter  *meter
	lives  *lives

	// senders is replaced whole by SetStores and loaded by every Send.
	senders atomic.Pointer[map[ident.StoreID]*sender]

	mu        sync.Mutex
	accepted  map[ident.StoreID]acceptance // the latest welcome of each store
	inbound   map[ident.StoreID]*incoming  // the newest stream of each store, perhaps ended
	refusals  map[ident.StoreID]string     // the last one logged, of each store
	closed    bool
	closing   chan struct{}
	goroutine sync.WaitGroup // of the senders and readers
}

// New returns a transport that speaks to nobody until SetStores. Close it.
func New(c Config) (*Transport, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	t := &Transport{
		config:   c,
		meter:    newMeter(c.Metrics),
		lives:    newLives(c.Known, c.Host.Remember),
		accepted: map[ident.StoreID]acceptance{},
		inbound:  map[ident.StoreID]*incoming{},
		refusals: map[ident.StoreID]string{},
		closing:  make(chan struct{}),
	}
	t.senders.Store(&map[ident.StoreID]*sender{})
	return t, nil
}

// Register adds the service Peers to a server.
func (t *Transport) Register(r grpc.ServiceRegistrar) {
	peerpb.RegisterPeersServer(r, receiver{transport: t})
}

// SetStores says where the stores are. Streams to new ones are opened at once,
// those to stores that moved or left are closed. The own store is ignored.
func (t *Transport) SetStores(addresses map[ident.StoreID]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	former := *t.senders.Load()
	next := make(map[ident.StoreID]*sender, len(addresses))
	for store, address := range addresses {
		if store == t.config.Store {
			continue
		}
		s := former[store]
		if s == nil || s.address != address {
			s = newSender(t, store, address)
			t.goroutine.Go(s.run)
		}
		next[store] = s
	}
	t.senders.Store(&next)
	for store, s := range former {
		if next[store] != s {
			s.stop()
		}
	}
}

// Send queues messages for a store and never waits. It returns how many it
// dropped: the queue is full, or the store is not connected.
//
// The slice stays the caller's. Entries and contexts of the messages are read
// later by another goroutine and must not be modified any more; etcd-raft
// never modifies what it handed out in a Ready.
func (t *Transport) Send(store ident.StoreID, envelopes []Envelope) (dropped int) {
	s := (*t.senders.Load())[store]
	if s == nil {
		t.meter.dropSent.of(dropNoAddress).Add(float64(len(envelopes)))
		return len(envelopes)
	}
	return s.queue.push(envelopes)
}

// Handshaken tells whether a store has welcomed this life, and in which life
// of its own it did last. It stays true when the stream breaks: that store
// will not welcome another process of this boot (RECOVERY R1).
func (t *Transport) Handshaken(store ident.StoreID) (Life, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, ok := t.accepted[store]
	return a.life, ok
}

// PeerLevel is the newest feature level of a store as of its latest welcome,
// zero if it has sent none to this process (L9).
func (t *Transport) PeerLevel(store ident.StoreID) level.Level {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.accepted[store].newest
}

// acceptance is what a store reported in its welcome.
type acceptance struct {
	life   Life
	newest level.Level
}

// Peer is what the transport sees of another store.
type Peer struct {
	Store     ident.StoreID
	Address   string
	Connected bool
	Since     time.Time // of the last change between connected and not
	Trouble   error     // why it is not connected; nil before the first attempt ended
}

// Peers lists the stores that messages are sent to, by id.
func (t *Transport) Peers() []Peer {
	senders := *t.senders.Load()
	peers := make([]Peer, 0, len(senders))
	for _, store := range slices.Sorted(maps.Keys(senders)) {
		peers = append(peers, *senders[store].seen.Load())
	}
	return peers
}

// Close ends all streams and returns when no call to the host is under way.
// Streams from other stores end too, and new ones are refused.
func (t *Transport) Close() {
	t.mu.Lock()
	if !t.closed {
		t.closed = true
		close(t.closing)
		for _, s := range *t.senders.Load() {
			s.stop()
		}
		t.senders.Store(&map[ident.StoreID]*sender{})
	}
	t.mu.Unlock()
	t.goroutine.Wait()
}
