package pubsub

import "github.com/miruvor/miruvor/proto/relaypb"

// ReportUsage sends this router's use of quotas to the other routers, including those without a Redis port. The caller
// repeats the report periodically, even if it is empty, because a share of each quota is set aside for a silent router.
//
// Two routers that both use no quota exchange nothing. Each of them instead repeats the other's empty report to its own
// Config.OnUsage. That ends as soon as one of them uses a quota: it then sends its reports, the other sends its own
// again, and a router that does not answer counts as silent.
func (m *Mesh) ReportUsage(usage []*relaypb.AccountUsage) {
	wasIdle := m.usesNoQuota.Swap(len(usage) == 0)
	staysIdle := wasIdle && len(usage) == 0
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_REPORT_USAGE, Usage: usage}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.peers {
		switch {
		case staysIdle && p.isKnownToUseNoQuota():
			p.acceptUsage(nil)
		case !p.isBehind():
			p.enqueue(op)
		}
	}
}

func (p *peer) isKnownToUseNoQuota() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.usesNoQuota
}

func (p *peer) acceptUsage(usage []*relaypb.AccountUsage) {
	if len(usage) > 0 {
		p.mu.Lock()
		p.usesNoQuota = false
		p.mu.Unlock()
	}
	if accept := p.mesh.config.OnUsage; accept != nil {
		accept(p.id, usage)
	}
}
