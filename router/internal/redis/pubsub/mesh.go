package pubsub

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// Config configures a Mesh, which connects this router to the other routers. With the zero Config, the Mesh connects
// to none.
type Config struct {
	// Dial returns a connection to a router, without blocking.
	Dial func(addr string) (*grpc.ClientConn, error)
	// IsNode reports whether the TLS certificate of an incoming call could belong to a router.
	IsNode func(context.Context) bool
	// OnRefusal, if not nil, is called for each call that does not come from a router of the cluster.
	OnRefusal func(ctx context.Context, cause string)
	// OnUsage, if not nil, is called when another router reports its use of quotas with ReportUsage. It must not
	// block.
	OnUsage func(router string, usage []*relaypb.AccountUsage)
	// MaxWait limits how long a client's command, such as PUBLISH, waits for the answers of other routers. The
	// default is 1 s.
	MaxWait time.Duration
	// RetryTime is how long a request to another router is retried. Default 10 s.
	RetryTime time.Duration
	// Log receives messages about routers that cannot be reached. It is required if Config.Dial is set.
	Log *slog.Logger
}

// Mesh connects this router to all other routers, so that a published message reaches the subscribers on each. It is
// safe for concurrent use.
//
// Routers call each other on the client port, and must prove there that they are routers. A certificate is not
// enough, because the port may run without TLS. So each router sends a secret random token with its calls. The
// token's hash is the router's ID. The receiver looks this ID up in the placement driver's list of routers.
type Mesh struct {
	relaypb.UnimplementedRelayServer
	hub       *Hub
	config    Config
	token, id string
	handler   atomic.Pointer[Handler]
	sentinel  sentinelOffer
	backlog   backlog

	ctx        context.Context // canceled by Mesh.Close
	cancel     func()
	goroutines sync.WaitGroup
	joining    sync.Once
	// joined signals that this router has joined the mesh. Its Done channel closes once the other routers know this
	// router, or the wait for them has timed out.
	joined    context.Context
	setJoined func()

	cluster, sequence  atomic.Uint64
	published, dropped atomic.Int64
	usesNoQuota        atomic.Bool // the last report of usage was empty

	mu      sync.RWMutex
	peers   map[string]*peer // the other routers, keyed by their IDs
	changed chan struct{}    // changed wakes the calls that wait for a new list of routers. SetRouters closes and replaces it.
}

// NewMesh returns a Mesh that is not yet connected to any other router. SetRouters adds them.
func NewMesh(hub *Hub, c Config) *Mesh {
	c.MaxWait = cmp.Or(c.MaxWait, time.Second)
	c.RetryTime = cmp.Or(c.RetryTime, 10*time.Second)
	m := &Mesh{hub: hub, config: c, token: rand.Text(), peers: map[string]*peer{}, changed: make(chan struct{})}
	m.id = idOf(m.token)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.joined, m.setJoined = context.WithCancel(m.ctx)
	if c.Dial == nil {
		m.setJoined()
	}
	return m
}

func idOf(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:16])
}

// ID returns this router's ID, which it reports to the placement driver as RouterReport.peer_id.
func (m *Mesh) ID() string { return m.id }

// Hub returns this router's subscriptions.
func (m *Mesh) Hub() *Hub { return m.hub }

// SetRouters updates the peers from the placement driver's list of routers. A router that is not listed stays a peer
// as long as it answers, because a newly elected placement driver starts with an empty list.
func (m *Mesh) SetRouters(cluster ident.ClusterID, routers []*pdpb.RouterReport) {
	m.cluster.Store(uint64(cluster))
	m.sentinel.awake.begin()
	m.mu.Lock()
	defer m.mu.Unlock()
	var wereListed []*peer
	for _, p := range m.peers {
		if p.listed {
			wereListed = append(wereListed, p)
		}
		p.listed = false
	}
	for _, r := range routers {
		switch {
		case r.PeerId == m.id:
			m.joining.Do(func() { m.goroutines.Go(m.join) })
		case m.peers[r.PeerId] != nil:
			m.peers[r.PeerId].listed = true
		default:
			m.addPeer(r)
		}
	}
	for _, p := range wereListed {
		if !p.listed {
			signal(p.ready) // probe whether it is gone
		}
	}
	close(m.changed)
	m.changed = make(chan struct{})
}

// addPeer connects to another router, and starts the goroutine that sends to it. The caller holds m.mu.
func (m *Mesh) addPeer(r *pdpb.RouterReport) {
	conn, err := m.config.Dial(r.PeerAddr)
	if err != nil {
		m.config.Log.Warn(cannotReach+"; check its --advertise-peer-addr", "router", r.PeerAddr, "cause", err)
		return
	}
	p := &peer{mesh: m, id: r.PeerId, addr: r.PeerAddr, client: relaypb.NewRelayClient(conn), listed: true, ready: make(chan struct{}, 1)}
	p.hasCalled = make(chan struct{})
	p.servesRedis = r.RedisAddr != ""
	if p.servesRedis {
		p.unsent = m.backlog.youngerThan(m.config.RetryTime)
	}
	p.batchFor(0).sealed = true // Keep the first batch empty, so that the first request only checks that the peer is up.
	m.peers[p.id] = p
	m.goroutines.Go(func() {
		defer conn.Close()
		p.run()
	})
	if m.sentinel.describe != nil && p.servesRedis {
		m.goroutines.Go(func() { p.probeOnChange(conn) })
	}
}

// removeIfGone is called for an unreachable peer. It removes the peer if the placement driver no longer lists it, and
// reports whether it has done so.
//
// A peer is kept for a while after its last request to this router, because it may retry that request. Without the
// sequence number stored in p, this router would run the request twice.
func (m *Mesh) removeIfGone(p *peer) bool {
	p.receiving.Lock()
	defer p.receiving.Unlock()
	if time.Since(p.receivedAt) < 3*m.config.RetryTime {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !p.listed {
		delete(m.peers, p.id)
	}
	return !p.listed
}

// join waits until the other routers know this router, and so forward published messages to it. It sends them an
// empty operation. Each of them delays its answer until it knows the sender.
//
// It also waits for their first requests, so that they find no subscribers here, and send nothing of their [backlog].
func (m *Mesh) join() {
	c := m.broadcast(&relaypb.Op{})
	for _, part := range c.parts {
		if part.wait(c.deadline) == nil {
			continue
		}
		select {
		case <-part.peer.hasCalled:
		case <-time.After(time.Until(c.deadline)):
		case <-m.ctx.Done():
		}
	}
	m.setJoined()
}

// AwaitJoined blocks until the other routers know this newly started router, and so forward messages to it. It gives
// up after Config.MaxWait, and from then on always returns at once.
func (m *Mesh) AwaitJoined() {
	if m.joined.Err() != nil {
		return
	}
	select {
	case <-m.joined.Done():
	case <-time.After(m.config.MaxWait):
		m.setJoined()
	}
}

// Start runs an operation on all routers with a Redis port. An operation on channels omits the routers that are known
// to have no subscriber for it. Operations run in the order in which they were started. Start keeps a reference to op.
//
// The caller must call Call.Wait before it starts many more operations. Nothing else limits how many are queued for a
// healthy router.
func (m *Mesh) Start(op *relaypb.Op) *Call {
	m.AwaitJoined()
	if op.Verb == relaypb.Verb_VERB_PUBLISH {
		m.published.Add(1)
	}
	return m.broadcast(op)
}

func (m *Mesh) broadcast(op *relaypb.Op) *Call {
	enqueue := func(p *peer) (part, bool) { return p.enqueue(op) }
	if needed, ok := needsOf(op); ok {
		now := time.Now()
		enqueue = func(p *peer) (part, bool) { return p.enqueueIfInterested(op, needed, now) }
	}
	c := m.startOnPeers(op, enqueue)
	c.result = m.run(op)
	return c
}

// startOnPeers offers an operation to each other router that has a Redis port. If the operation is a claim, it also
// goes to routers without a Redis port, because their clients write too.
func (m *Mesh) startOnPeers(op *relaypb.Op, enqueue func(*peer) (_ part, awaited bool)) *Call {
	c := &Call{result: &relaypb.Result{}}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if op.Verb == relaypb.Verb_VERB_PUBLISH {
		m.backlog.add(op) // under m.mu, so that a new peer gets the message either from the backlog or below
	}
	for _, p := range m.peers {
		if !p.servesRedis && op.Verb != relaypb.Verb_VERB_CLAIM_TURN {
			continue
		}
		if part, awaited := enqueue(p); awaited {
			c.parts = append(c.parts, part)
		}
	}
	if len(c.parts) > 0 {
		c.deadline = time.Now().Add(m.config.MaxWait)
	}
	return c
}

// Handler runs the router-to-router operations that are not about Pub/Sub, such as looking up a SCAN cursor. It must
// not block or return nil.
type Handler func(*relaypb.Op) *relaypb.Result

// Handle registers the function for all operations other than Pub/Sub. Until Handle is called, such operations return
// empty results.
func (m *Mesh) Handle(h Handler) { m.handler.Store(&h) }

// Do passes an operation other than Pub/Sub to the Handler of every router with a Redis port. It waits up to
// Config.MaxWait for the results. If the operation is a claim, routers without a Redis port get it too.
func (m *Mesh) Do(op *relaypb.Op) *relaypb.Result { return m.broadcast(op).Wait() }

// Ask runs an operation on the routers whose IDs pass the given filter. It waits up to Config.MaxWait for their
// results.
func (m *Mesh) Ask(op *relaypb.Op, chosen func(id string) bool) *relaypb.Result {
	m.AwaitJoined()
	c := m.startOnPeers(op, func(p *peer) (part, bool) {
		if !chosen(p.id) {
			return part{}, false
		}
		return p.enqueue(op)
	})
	if chosen(m.id) {
		c.result = m.run(op)
	}
	return c.Wait()
}

// Notify sends an operation to the other routers whose IDs pass the filter, and does not wait. The operation may be
// dropped for a router whose queue is too long.
func (m *Mesh) Notify(op *relaypb.Op, chosen func(id string) bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		if chosen(p.id) && !p.isBehind() {
			p.enqueue(op)
		}
	}
}

func (m *Mesh) run(op *relaypb.Op) *relaypb.Result {
	if h := m.handler.Load(); h != nil && op.Kind == relaypb.Kind_KIND_UNSPECIFIED {
		return (*h)(op)
	}
	return m.hub.run(op)
}

// Close disconnects from all routers. SetRouters must not be called afterwards.
func (m *Mesh) Close() {
	m.cancel()
	m.goroutines.Wait()
}
