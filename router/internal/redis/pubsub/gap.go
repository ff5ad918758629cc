package pubsub

import (
	"slices"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// gap records the messages that a peer has missed, until that peer has disconnected their subscribers.
//
// Messages are not stored, so a subscriber must reconnect and catch up by other means. It can do that only if it learns
// of the loss. A peer misses messages in three cases:
//
//   - The request that held them was retried in vain.
//   - The peer's queue was full.
//   - They were published while this router did not know the peer, and have left the [backlog].
//
// Every request and every response to the peer carries the gap, until a request with it has been answered. The peer
// therefore disconnects the subscribers before it delivers a later message.
//
// peer.mu guards the fields.
type gap struct {
	number     uint64 // grows with each loss; zero if the peer has missed nothing
	sorted     []interest
	everywhere bool
}

// drop records that an operation will not reach the peer. The caller holds p.mu.
func (p *peer) drop(op *relaypb.Op) {
	if op.Verb != relaypb.Verb_VERB_PUBLISH {
		return
	}
	p.mesh.dropped.Add(1)
	g := &p.gap
	g.number = p.mesh.sequence.Add(1)
	x := interestOf(op.Kind, op.Name)
	if _, known := slices.BinarySearch(g.sorted, x); known || g.everywhere {
		return
	}
	g.sorted = union(g.sorted, []interest{x})
	if len(g.sorted) > maxGapInterests {
		g.sorted, g.everywhere = nil, true
	}
}

// dropUnknown records that the peer may have missed messages of any channel. The caller holds p.mu.
func (p *peer) dropUnknown() { p.gap = gap{number: p.mesh.sequence.Add(1), everywhere: true} }

// unconfirmedGap returns nil if the peer has confirmed every loss.
func (p *peer) unconfirmedGap() *relaypb.Gap {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gap.number == 0 {
		return nil
	}
	return &relaypb.Gap{Number: p.gap.number, Hashes: p.gap.sorted, Everywhere: p.gap.everywhere}
}

// confirmGap forgets the gap of an answered request, unless it has grown since.
func (p *peer) confirmGap(sent *relaypb.Gap) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gap.number == sent.GetNumber() {
		p.gap = gap{}
	}
}

// acceptGap disconnects this router's subscribers that may have missed messages of the peer. The argument may be nil.
func (p *peer) acceptGap(missed *relaypb.Gap) {
	if missed == nil {
		return
	}
	p.accepting.Lock()
	defer p.accepting.Unlock()
	if missed.Number > p.acceptedGap {
		p.acceptedGap = missed.Number
		p.mesh.hub.evictAt(missed)
	}
}

func (h *Hub) evictAt(missed *relaypb.Gap) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for kind, all := range h.topics {
		for _, own := range all {
			for _, t := range own {
				if _, lost := slices.BinarySearch(missed.Hashes, interestOf(Kind(kind), t.name)); !lost && !missed.Everywhere {
					continue
				}
				for s := range t.subscribers {
					s.evict(MissedMessages)
				}
			}
		}
	}
}
