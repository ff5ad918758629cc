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
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// Envelope is an addressed Raft message, a request to join or for a snapshot, a quiesce
// notice, a store heartbeat, or a term check.
type Envelope struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	Message    raftpb.Message
	// Join says that the sender asks to join the group. Such an envelope has no Raft message.
	Join bool
	// Quiesce means that the sender, a leader, quiesces the group. The recipient quiesces too if its term, index and
	// commit index match those of Message.
	Quiesce bool
	// Dead lists the members' stores that were unresponsive when the group quiesced.
	Dead []ident.StoreID
	// A nonzero Nonce marks the envelope as a heartbeat between stores. The field From gives the sender's store and
	// boot.
	Nonce uint64
	// Synced is, in a heartbeat, the last sequence number that the sender has synced (R1).
	Synced uint64
	// Disk is set in a heartbeat. It is the worst state, such as slow or hung, that the sender's disk has had lately
	// (R50).
	Disk peerpb.DiskState
	// Clock is the wall clock of a heartbeat's sender, in ms since 1970.
	Clock uint64
	// Room is, in a heartbeat, how much room the sender's data disk has.
	Room peerpb.DiskRoom
	// Want means that the sender requests a snapshot, for example to start the generation. Such an envelope has no
	// Raft message.
	Want bool
	// Journal marks a request for journal entries, or the answer. If Want is set too, the sender asks for the entries
	// after Message's index instead of a snapshot. Otherwise the envelope is the answer: Message holds those entries
	// (R61), and must not change after Send.
	Journal *peerpb.Journal
	// ChecksTerms says that the sender of a heartbeat can answer a TermCheck.
	ChecksTerms bool
	// TermCheck is sent instead of a Raft message. It asks whether many replicas are still in given terms, or answers
	// that question. It must not change after Send.
	TermCheck *peerpb.TermCheck
}

// Host is the store that uses the transport. Its methods are called from many goroutines and must not wait for the
// transport.
type Host interface {
	// Deliver passes on a store's messages in order, from one goroutine at a time per store. The
	// transport reuses the slice after the call; the host owns the data that the messages point
	// to.
	Deliver(from ident.StoreID, envelopes []Envelope)
	// Remember persists the newest boot of a peer, so that the next run finds it in Config.Known. The handshake waits
	// for this call, and fails if the call fails.
	Remember(store ident.StoreID, seen *metapb.BootMark) error
	// Answered reports a peer's reply to this store's hello: nil or a *Refused. The host decides
	// whether a refusal ends this process.
	Answered(store ident.StoreID, err error)
	// Unreachable reports that the stream to a store broke or could not be opened. Messages in
	// flight may be lost, which Raft needs to know.
	Unreachable(store ident.StoreID)
	// Suspect reports that a store's address refused a TCP connection, as it does once the
	// process has died. It is called for every attempt.
	Suspect(store ident.StoreID)
	// Snapshot receives a snapshot. It reads chunks by calling the function next until io.EOF. It returns when the
	// snapshot is installed or refused, or when the context ends.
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
	accepted  map[ident.StoreID]acceptance // what each store reported when it last accepted a handshake
	inbound   map[ident.StoreID]*incoming  // the newest stream of each store, perhaps ended
	refusals  map[ident.StoreID]string     // the last refusal that was logged for each store
	closed    bool
	closing   chan struct{}
	goroutine sync.WaitGroup // counts the goroutines that write and read streams
}

// New returns a transport that has no peers until SetStores is called. The caller must close the transport.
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

// SetStores sets the addresses of the stores. Streams to new stores are opened at once, and streams to stores that
// have moved or left are closed. This store's own address is ignored.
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

// AwaitSenders returns once the senders have begun to write what is queued. It never waits for a peer: it
// does not wait for a write to end, and skips a sender that is connecting or still in an earlier write.
func (t *Transport) AwaitSenders() {
	for _, s := range *t.senders.Load() {
		s.queue.awaitSender()
	}
}

// Handshaken returns the peer's boot at the last handshake, and whether the peer has accepted this store's boot. The
// result stays true when the stream breaks, because that peer will not accept another process with this boot (R1).
func (t *Transport) Handshaken(store ident.StoreID) (Life, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, ok := t.accepted[store]
	return a.life, ok
}

// PeerLevel returns the newest feature level that a store supports, as reported in the latest handshake. It returns
// zero if the store has not yet accepted a handshake from this process (L9).
func (t *Transport) PeerLevel(store ident.StoreID) level.Level {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.accepted[store].newest
}

// acceptance is what a store reported about itself when it accepted a handshake.
type acceptance struct {
	life   Life
	newest level.Level
}

// Peer is what the transport sees of another store.
type Peer struct {
	Store     ident.StoreID
	Address   string
	Connected bool
	Since     time.Time // when the field Connected last changed
	Trouble   error     // Trouble says why the store is not connected. It is nil until the first attempt has ended.
	// FramesReceived counts the frames of the peer's newest stream to this store.
	FramesReceived uint64
}

// Peers lists the stores that messages are sent to, by id.
func (t *Transport) Peers() []Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	senders := *t.senders.Load()
	peers := make([]Peer, 0, len(senders))
	for _, store := range slices.Sorted(maps.Keys(senders)) {
		peer := *senders[store].seen.Load()
		if in := t.inbound[store]; in != nil {
			peer.FramesReceived = in.frames.Load()
		}
		peers = append(peers, peer)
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
