package transport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Envelope is one message between stores, with its sender and recipient. It usually holds a Raft message. The fields
// after Message mark the other kinds, such as a request to join a group or a heartbeat between stores.
type Envelope struct {
	Shard      ident.ShardID
	Generation uint32
	From, To   ident.PeerID
	Message    raftmsg.Message
	// Join says that the sender asks to join the group. Such an envelope has no Raft message.
	Join bool
	// Quiesce is set when the leader of an idle Raft group stops ticking it, and asks a follower to stop too. The
	// follower does so if its term, last index and commit index match those in Message.
	Quiesce bool
	// Dead is used only with Quiesce. It lists the group's stores that were unresponsive when the leader quiesced the
	// group.
	Dead []ident.StoreID
	// Nonce is the random ID of the sender's process. It is nonzero only in heartbeats between stores. In such a
	// heartbeat, Envelope.From identifies a store and its boot instead of a replica.
	Nonce uint64
	// Synced is set in a heartbeat. It is the last sequence number that the sender's engine has synced. The receiver
	// remembers it, to detect a restart from an old copy of the data directory (R1). It is zero until a replica of the
	// sender may act (R91).
	Synced uint64
	// Disk is set in a heartbeat. It is the worst state, such as slow or hung, that the sender's disk has had lately
	// (R50).
	Disk peerpb.DiskState
	// Clock is the sender's wall clock, and AgreedTime the time on which it has seen clocks agree, if any (R85). Heartbeats
	// and votes carry them, in ms since 1970.
	Clock, AgreedTime uint64
	// Stamp and Echo measure the round trip of heartbeats. Stamp is from the sender's monotonic clock. Echo is the last
	// Stamp from the receiver, plus the ms since it arrived, or zero.
	Stamp, Echo uint64
	// Room is set in a heartbeat. It says whether the sender's data disk is running out of space.
	Room peerpb.DiskRoom
	// SyncTo asks a follower to apply and sync its log up to this index, and SyncedTo is its report (R98). An envelope
	// with one of them has no Raft message.
	SyncTo, SyncedTo uint64
	// Want is set if the sender asks for a snapshot, for example because it lacks the initial data of a new
	// generation. Such an envelope has no Raft message.
	Want bool
	// Journal marks a request for journal entries, or the answer (R61). A request also has Want set, and asks for the
	// entries after Message.Index. In an answer, Message holds those entries, and must not change after Send.
	Journal *peerpb.Journal
	// ChecksTerms is set in each heartbeat, because a store of 1.0.0-rc.4 sends a TermCheck only to stores that set it.
	ChecksTerms bool
	// TermCheck confirms the leaders of many shards at once, before they serve reads. It holds either a request or
	// the answer. A request lists replicas, and asks whether each is still in a given Raft term. If this field is
	// set, Message is unused. Do not modify the value after Send.
	TermCheck *peerpb.TermCheck
}

// Host is the store that uses the transport. Its methods are called from many goroutines and must not wait for the
// transport.
type Host interface {
	// Deliver receives the messages from another store, in order. Calls for the same sender never overlap. The
	// transport reuses the slice after the call, but the implementation may keep the data that the messages point to.
	Deliver(from ident.StoreID, envelopes []Envelope)
	// Remember saves the newest boot of a peer to disk. After a restart, this store must pass the saved values in
	// Config.Known. The handshake waits for Remember, and fails if it returns an error.
	Remember(store ident.StoreID, seen *metapb.BootMark) error
	// Answered reports the result of this store's handshake with a peer: nil if the peer has accepted, or a *Refused.
	// The implementation decides whether this store must exit after a refusal.
	Answered(store ident.StoreID, err error)
	// Unreachable reports that the stream to a store broke or could not be opened. Messages in
	// flight may be lost, which Raft needs to know.
	Unreachable(store ident.StoreID)
	// Suspect reports that a store has probably died, because its address refused a TCP connection. It is called for
	// every refused connection.
	Suspect(store ident.StoreID)
	// Snapshot receives a snapshot. It gets the chunks by calling "next" until the result is io.EOF. Snapshot returns
	// when the snapshot is installed or refused, or when the context ends. A chunk is valid until the next is read.
	Snapshot(ctx context.Context, from ident.StoreID, header *peerpb.SnapshotHeader, next func() (*peerpb.SnapshotChunk, error)) (*peerpb.SnapshotReceived, error)
}

// Transport exchanges messages with the other stores of the cluster.
type Transport struct {
	config Config
	meter  *meter
	lives  *lives

	// senders holds the sender for each peer store. SetStores replaces the whole map instead of modifying it, so Send
	// can read it without a lock.
	senders atomic.Pointer[map[ident.StoreID]*sender]

	mu        sync.Mutex
	accepted  map[ident.StoreID]acceptance // what each store reported when it last accepted a handshake
	inbound   map[ident.StoreID]*incoming  // the newest stream from each store, even if it has ended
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

// Send queues messages for a store and never waits. It returns how many messages it has dropped, for example because
// the queue is full or the store is not connected.
//
// The caller may reuse the slice. It must not modify the Entries or Context of a message, because another goroutine
// reads them later. Messages from a Ready are safe, because etcd-raft never modifies them.
func (t *Transport) Send(store ident.StoreID, envelopes []Envelope) (dropped int) {
	s := (*t.senders.Load())[store]
	if s == nil {
		t.meter.dropSent.of(dropNoAddress).Add(float64(len(envelopes)))
		return len(envelopes)
	}
	return s.queue.push(envelopes)
}

// AwaitSenders gives queued messages a chance to leave, for example before a disk sync. It waits until each idle
// sender goroutine has begun to write its messages. It does not wait for any write or connection attempt to finish,
// so a slow peer cannot block it.
func (t *Transport) AwaitSenders() {
	for _, s := range *t.senders.Load() {
		s.queue.awaitSender()
	}
}

// Handshaken reports whether the given peer has ever accepted a handshake from this process. If so, the peer will
// refuse any other process with this store's ID and boot (R1). That holds even after the stream breaks. The first
// result is the peer's own boot at the last accepted handshake.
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

// Peers describes the connection to each other store, ordered by store ID.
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

// Close ends all incoming and outgoing streams, and refuses new ones. It waits until the transport's callbacks into
// the store (Config.Host) have returned.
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
