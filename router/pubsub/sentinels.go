package pubsub

import (
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// Routers with a Sentinel port describe it in each response, and probe the others more often. So each
// knows which of them serve, without the placement driver.

const (
	sentinelProbeInterval = 500 * time.Millisecond
	// sentinelDownAfter is how long a router may take to answer. A refused connection counts at once.
	sentinelDownAfter = 3 * time.Second
)

// OfferSentinel must precede SetRouters. The function returns nil while this router cannot serve clients.
func (m *Mesh) OfferSentinel(describe func() *relaypb.Sentinel) { m.sentinel = describe }

// Sentinels returns those of the routers that serve clients and answer, with this one.
func (m *Mesh) Sentinels() (all []*relaypb.Sentinel) {
	if own := m.ownSentinel(); own != nil {
		all = append(all, own)
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		p.mu.Lock()
		if p.sentinel != nil && (p.askedAt.IsZero() || time.Since(p.askedAt) < sentinelDownAfter) {
			all = append(all, p.sentinel)
		}
		p.mu.Unlock()
	}
	return all
}

func (m *Mesh) ownSentinel() *relaypb.Sentinel {
	if m.sentinel == nil {
		return nil
	}
	return m.sentinel()
}

func (m *Mesh) probeInterval() time.Duration {
	if m.sentinel == nil {
		return m.config.RetryTime
	}
	return sentinelProbeInterval
}

func (p *peer) recordRequest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.askedAt = time.Now()
}

// recordResponse takes nil after an error.
func (p *peer) recordResponse(response *relaypb.ForwardResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.askedAt, p.sentinel = time.Time{}, response.GetSentinel()
}
