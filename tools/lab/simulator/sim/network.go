package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// network carries messages between stores.
type network struct {
	world  *World
	cut    map[link]bool // the partitioned links; each link is one direction
	faulty bool          // While faulty is set, the network drops, duplicates and delays messages at random.
	// filter, if a scenario sets one, decides whether each message is delivered, dropped or held back.
	filter func(l link, m *transport.Envelope) verdict
	held   []packet
}

type link struct{ from, to ident.StoreID }

// packet is a message in flight.
type packet struct {
	link
	envelope transport.Envelope
}

type verdict int

const (
	deliver verdict = iota
	drop
	hold // the message waits until network.release delivers it
)

func newNetwork(w *World) *network { return &network{world: w, cut: map[link]bool{}} }

// sender connects a store to the network.
type sender struct{ node *node }

// Send implements store.Network. The simulated store may crash after any message. The messages that it has already
// sent stay in flight.
func (s sender) Send(to ident.StoreID, envelopes []transport.Envelope) int {
	n := s.node
	for i := range envelopes {
		n.world.checkAddresses(&envelopes[i])
		n.world.checker.checkMessage(&envelopes[i])
		n.checkVote(&envelopes[i])
		n.witnessed.Sequence = max(n.witnessed.Sequence, envelopes[i].Synced)
		if o := n.world.observer; o != nil {
			o.sent(n, &envelopes[i])
		}
		n.world.membership.checkRemovedSender(n, &envelopes[i])
		n.world.network.route(packet{link{n.id, to}, copied(envelopes[i])})
		if n.crashAfterSends > 0 {
			if n.crashAfterSends--; n.crashAfterSends == 0 {
				panic(crashSignal{n})
			}
		}
	}
	return 0
}

// AwaitSenders implements store.Network. It has nothing to wait for, because the simulated Send queues no messages.
func (sender) AwaitSenders() {}

// checkAddresses fails the run if an envelope and the Raft message inside it name different senders or receivers. The
// real transport would drop such an envelope.
func (w *World) checkAddresses(e *transport.Envelope) {
	if e.Message.From != uint64(e.From) || e.Message.To != uint64(e.To) {
		w.fail("an envelope from %v to %v holds a message from %v to %v", e.From, e.To, ident.PeerID(e.Message.From), ident.PeerID(e.Message.To))
	}
}

// copied copies a message as serialization would (P-19). Entry data is immutable and stays
// shared.
func copied(e transport.Envelope) transport.Envelope {
	e.Message.Entries = slices.Clone(e.Message.Entries)
	e.Message.Context = slices.Clone(e.Message.Context)
	return e
}

func (n *network) route(p packet) {
	w := n.world
	if n.filter != nil {
		switch n.filter(p.link, &p.envelope) {
		case drop:
			return
		case hold:
			n.held = append(n.held, p)
			return
		case deliver:
		}
	}
	if n.cut[p.link] || (n.faulty && w.odds(w.shape.loss)) {
		n.reportUnreachable(p.link)
		return
	}
	n.schedule(p)
	if n.faulty && w.odds(w.shape.double) {
		n.schedule(packet{p.link, copied(p.envelope)})
	}
}

// reportUnreachable sometimes tells the sender that its peer is unreachable.
func (n *network) reportUnreachable(l link) {
	w, from := n.world, n.world.nodes[l.from-1]
	if !w.odds(0.2) {
		return
	}
	incarnation := from.incarnation
	w.after(w.between(millisecond, 20*millisecond), func() {
		if from.incarnation == incarnation && from.up() {
			from.store.Unreachable(l.to)
			from.kick()
		}
	})
}

func (n *network) schedule(p packet) {
	w := n.world
	delay := w.between(50*microsecond, w.shape.latency)
	stray := n.faulty && w.odds(w.shape.lateOdds)
	if stray {
		delay = w.between(10*millisecond, 1500*millisecond)
	}
	w.after(delay, func() {
		// Deliver the message unless its link is cut. A very late ("stray") message is delivered even then.
		if !n.cut[p.link] || stray {
			n.arrive(p)
		}
	})
}

func (n *network) arrive(p packet) {
	to := n.world.nodes[p.to-1]
	if !to.up() {
		return
	}
	m := &p.envelope.Message
	if n.world.trace != nil {
		n.world.tracef("%v -> %v, shard %v: %v term %d index %d/%d commit %d reject %v, %d entries",
			p.envelope.From, p.envelope.To, p.envelope.Shard, m.Type, m.Term, m.LogTerm, m.Index, m.Commit, m.Reject, len(m.Entries))
	}
	n.world.mark('M', uint64(p.from), uint64(p.to), uint64(m.Type), m.Term, m.Index)
	to.store.Deliver([]transport.Envelope{p.envelope})
	to.kick()
}

// release delivers the held messages that match.
func (n *network) release(matches func(l link, m *raftmsg.Message) bool) {
	rest := n.held[:0]
	for _, p := range n.held {
		if matches(p.link, &p.envelope.Message) {
			n.arrive(p)
		} else {
			rest = append(rest, p)
		}
	}
	n.held = rest
}

func (n *network) heal() {
	clear(n.cut)
	n.faulty, n.filter, n.held = false, nil, nil
}

// isolate cuts a store off all others, both ways.
func (n *network) isolate(id ident.StoreID) {
	for _, other := range n.world.nodes {
		if other.id != id {
			n.cut[link{id, other.id}], n.cut[link{other.id, id}] = true, true
		}
	}
}

// isHolding reports whether the network is holding back a message for which the given function returns true.
func (n *network) isHolding(matches func(l link, m *raftmsg.Message) bool) bool {
	return slices.ContainsFunc(n.held, func(p packet) bool { return matches(p.link, &p.envelope.Message) })
}
