package pubsub

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// A router with a Sentinel port describes that port in each response to another router. It also probes the other
// routers more often. So it knows which routers serve clients, without asking the placement driver.

// sentinelOffer supplies what this router tells the other routers about its Sentinel port. The functions are nil if
// this router has no such port.
type sentinelOffer struct {
	describe func() *relaypb.Sentinel
	choices  func() *relaypb.Choices
	awake    awakeClock
}

// Sentinel describes a router that has a Sentinel port and currently serves clients.
type Sentinel struct {
	Addrs *relaypb.Sentinel
	// Choices holds the masters that the router's Sentinel names. It is nil for the local router, and for a router
	// whose release does not report them.
	Choices *relaypb.Choices
}

// OfferSentinel makes this router describe its Sentinel port to the other routers. Call it before SetRouters. The
// first callback returns nil while this router cannot serve clients.
func (m *Mesh) OfferSentinel(describe func() *relaypb.Sentinel, choices func() *relaypb.Choices) {
	m.sentinel.describe, m.sentinel.choices = describe, choices
}

// Sentinels returns the routers that serve clients and answer, including this router. It must be called several times
// a second.
//
// After this process has started or was paused, the second result is false until each router has been probed, for at
// most sentinelDownAfter. Otherwise a router that resumes would conclude that all the others had stopped answering.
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

// awakeClock records since when this process has watched the other routers without being paused.
type awakeClock struct {
	mu          sync.Mutex
	since, last time.Time
}

// begin starts the clock. Only the first call has an effect.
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

// ownChoicesUnless returns the list of masters that this router's Sentinel names. It returns nil if the list has the
// given version, which the asking router already has. That keeps the responses to published messages small.
func (m *Mesh) ownChoicesUnless(version uint64) *relaypb.Choices {
	if m.sentinel.choices == nil {
		return nil
	}
	if own := m.sentinel.choices(); own.GetVersion() != version {
		return own
	}
	return nil
}

func (m *Mesh) probeInterval() time.Duration {
	if m.sentinel.describe == nil {
		return m.config.RetryTime
	}
	return sentinelProbeInterval
}

// probeOnChange probes a router as soon as its connection breaks. The clients of a killed router ask Sentinel for
// another address at that very moment. The answer must already be right, because node-redis keeps dialing the address
// that it gets.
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

// recordResponse stores what the peer has said about its Sentinel. The argument is nil if the request has failed.
func (p *peer) recordResponse(response *relaypb.ForwardResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probedAt = p.askedAt
	p.askedAt = time.Time{}
	p.sentinel = response.GetSentinel()
	p.choices = cmp.Or(response.GetChoices(), p.choices)
}
