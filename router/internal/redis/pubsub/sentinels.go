package pubsub

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// This file lets a Redis Sentinel learn which routers serve clients, without asking the placement driver. Each router
// that acts as a Sentinel probes the other routers frequently. It also includes its own Redis and Sentinel addresses
// whenever it responds to another router.

// sentinelOffer supplies what this router, as a Redis Sentinel, tells the other routers: its addresses, and which
// routers it names as masters. The functions are nil if this router has no Sentinel port.
type sentinelOffer struct {
	describe func() *relaypb.Sentinel
	choices  func() *relaypb.Choices
	awake    awakeClock
}

// Sentinel describes a router that has a Sentinel port and currently serves clients.
type Sentinel struct {
	Addrs *relaypb.Sentinel
	// Choices says which router this Sentinel names to clients as the master of each namespace. It is nil for the
	// local router, and for a router whose release is too old to report it.
	Choices *relaypb.Choices
}

// OfferSentinel tells the other routers that this router acts as a Redis Sentinel. Call it before SetRouters. The
// first callback returns this router's addresses, or nil while the router cannot serve clients. The second returns
// the routers that this Sentinel announces as masters.
func (m *Mesh) OfferSentinel(describe func() *relaypb.Sentinel, choices func() *relaypb.Choices) {
	m.sentinel.describe, m.sentinel.choices = describe, choices
}

// Sentinels returns the routers that act as Redis Sentinels and are up, including this router. Call it several times
// a second. After a long gap between calls, it assumes that this process was paused.
//
// Right after a start or a pause, the list may be incomplete. The result "current" is then false until every router
// has been probed, but for at most sentinelDownAfter.
func (m *Mesh) Sentinels() (all []Sentinel, current bool) {
	if own := m.ownSentinel(); own != nil {
		all = append(all, Sentinel{Addrs: own})
	}
	now := time.Now()
	awakeSince := m.sentinel.awake.observe(now)
	allProbed := true
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		p.mu.Lock()
		if p.sentinel != nil && (p.askedAt.IsZero() || now.Sub(p.askedAt) < sentinelDownAfter) {
			all = append(all, Sentinel{p.sentinel, p.choices})
		}
		allProbed = allProbed && (!p.servesRedis || !p.probedAt.Before(awakeSince))
		p.mu.Unlock()
	}
	return all, allProbed || now.Sub(awakeSince) >= sentinelDownAfter
}

// awakeClock records when this router began to watch the other routers, or when its process last resumed after a
// pause. What the router learned about the others before that time is out of date.
type awakeClock struct {
	mu          sync.Mutex
	since, last time.Time
}

// begin records the time at which this router starts to watch the other routers. Only the first call has an effect.
func (c *awakeClock) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		c.since = time.Now()
		c.last = c.since
	}
}

func (c *awakeClock) observe(now time.Time) (since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.since.IsZero() && now.Sub(c.last) > sentinelPause {
		c.since = now
	}
	c.last = now
	return c.since
}

func (m *Mesh) ownSentinel() *relaypb.Sentinel {
	if m.sentinel.describe == nil {
		return nil
	}
	return m.sentinel.describe()
}

// ownChoicesUnless returns this Sentinel's choice of master for each namespace, to be sent to another router. The
// argument is the version of the choices that the other router already has. If that version is current, the result is
// nil, which keeps the response small.
func (m *Mesh) ownChoicesUnless(version uint64) *relaypb.Choices {
	if m.sentinel.choices == nil {
		return nil
	}
	if own := m.sentinel.choices(); own.GetVersion() != version {
		return own
	}
	return nil
}

// probeOnChange probes the peer whenever the state of its connection changes, so that a dead router is noticed at
// once. That router's clients immediately ask Sentinel for a new address. They must not get the dead router's address
// again, because the node-redis library would keep dialing it.
func (p *peer) probeOnChange(conn *grpc.ClientConn) {
	for {
		state := conn.GetState()
		signal(p.ready)
		if state == connectivity.Shutdown || !conn.WaitForStateChange(p.mesh.ctx, state) {
			return
		}
	}
}

func (p *peer) choicesVersion() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.choices.GetVersion()
}

func (p *peer) recordRequest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.askedAt = time.Now()
}

// recordResponse notes that a request to the peer has ended. It saves what the response says about the peer, such as
// its addresses and the masters that it announces as a Redis Sentinel. The argument is nil if the request has failed.
func (p *peer) recordResponse(response *relaypb.ForwardResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probedAt = p.askedAt
	p.askedAt = time.Time{}
	p.sentinel = response.GetSentinel()
	p.usesNoQuota = response.GetUsesNoQuota()
	p.choices = cmp.Or(response.GetChoices(), p.choices)
}
