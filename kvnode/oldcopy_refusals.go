package kvnode

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// peerRefusals decides whether this store must stop when other stores refuse its handshake (R70).
//
// A peer refuses if this store's history of boots contradicts what the peer remembers. This store's data directory
// may be outdated, but the peer may also be wrong. The peer may have talked to a clone of this store, or may run on a
// volume from before the cluster was restored.
//
// While this store is starting, no client depends on it. One refusal then stops it, unless the peer's own data seems
// outdated.
//
// Once this store serves, it reports a refusal and continues without that peer. It stops only if most peers (at least
// two) refuse it, or if a peer proves that this store has lost data during the current boot.
//
// A provisional refusal never stops the store. The peer withdraws it once this boot is uncontested (R91).
type peerRefusals struct {
	mu sync.Mutex
	// accepted is when the placement driver or enough peers first allowed this boot of the store to serve. It is zero
	// until then.
	accepted time.Time
	byPeer   map[ident.StoreID]peerRefusal
	// witnesses are the other stores that have not been removed.
	witnesses []ident.StoreID
	// cleared is true for each peer whose last answer was an acceptance or a provisional refusal.
	cleared map[ident.StoreID]bool
}

type peerRefusal struct {
	text string
	at   time.Time
	// mutual is true if the suspicion goes both ways: the peer refuses this store, and this store believes that the
	// peer's data directory is an outdated copy.
	mutual      bool
	provisional bool
}

func (p *peerRefusals) noteServing(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted.IsZero() {
		p.accepted = now
	}
}

// mustStop records a peer's answer to this store's handshake, and reports whether this store must stop. Pass a nil r
// if the peer has accepted the handshake.
func (p *peerRefusals) mustStop(from ident.StoreID, r *transport.Refused, boot uint64, peers int, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byPeer == nil {
		p.byPeer, p.cleared = map[ident.StoreID]peerRefusal{}, map[ident.StoreID]bool{}
	}
	provisional := r != nil && r.OldCopy.GetProvisional()
	p.cleared[from] = r == nil || provisional
	if r == nil || (r.OldCopy == nil && r.Reason != peerpb.Refusal_REFUSAL_TOO_OLD) {
		delete(p.byPeer, from)
		return false
	}
	p.byPeer[from] = peerRefusal{r.Text, now, r.Mutual, provisional}
	p.expire(now)
	if provisional {
		return false
	}

	starting := p.accepted.IsZero() || now.Sub(p.accepted) < servingAfter
	outvoted := p.credible() > max(1, peers/2)
	// "reverted" is true if this store has lost data while running. The proof is that the peer has seen more synced
	// data from the current boot than the store has now. Even a peer with an outdated data directory can be believed
	// on this point.
	reverted := r.Reason == peerpb.Refusal_REFUSAL_STALE_BOOT && r.OldCopy.GetSeenBoot() == boot
	return (starting && !r.Mutual) || outvoted || reverted
}

// credible counts the peers that refuse this store's handshake and can be believed. A peer is not believed if its own
// data directory seems to be an outdated copy. Otherwise a majority of such peers could make a healthy store stop.
// The caller holds mu.
func (p *peerRefusals) credible() (n int) {
	for _, r := range p.byPeer {
		if !r.mutual && !r.provisional {
			n++
		}
	}
	return n
}

func (p *peerRefusals) setWitnesses(stores []*metapb.Store, own uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.witnesses = nil
	for _, s := range stores {
		if s.Id != own && s.State != metapb.StoreState_STORE_STATE_REMOVED {
			p.witnesses = append(p.witnesses, ident.StoreID(s.Id))
		}
	}
}

// awaited returns a witness that may have proof against this boot, or zero. The caller holds mu.
func (p *peerRefusals) awaited() ident.StoreID {
	for _, id := range p.witnesses {
		if !p.cleared[id] {
			return id
		}
	}
	return 0
}

// uncontested implements [transport.Config.Uncontested].
func (n *Node) uncontested() bool {
	select {
	case <-n.admitted:
	default:
		return false
	}
	n.refusals.mu.Lock()
	defer n.refusals.mu.Unlock()
	return n.refusals.awaited() == 0
}

// expire forgets each refused handshake that is older than refusalLifetime. The caller holds mu.
func (p *peerRefusals) expire(now time.Time) {
	maps.DeleteFunc(p.byPeer, func(_ ident.StoreID, r peerRefusal) bool { return now.Sub(r.at) > refusalLifetime })
}

// problems returns one problem if any peer refuses this store's handshake. The problem names the refusing peer with
// the lowest ID, and prefers a refusal that is not provisional.
func (p *peerRefusals) problems(now time.Time) []*pdpb.StoreProblem {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	if len(p.byPeer) == 0 {
		return nil
	}
	peers := slices.Sorted(maps.Keys(p.byPeer))
	final := slices.IndexFunc(peers, func(id ident.StoreID) bool { return !p.byPeer[id].provisional })
	peer := peers[max(0, final)]
	if p.byPeer[peer].provisional {
		todo := "keep the placement driver and all stores running, and the conflict ends by itself"
		if id := p.awaited(); id != 0 {
			todo = fmt.Sprintf("start store %v, which must confirm that, or remove it if it is lost (docs/operations/volume-snapshots.md)", id)
		}
		what := fmt.Sprintf("store %v refuses it, because it has met another copy of its directory, which seems never to have served", peer)
		return []*pdpb.StoreProblem{{Kind: pdpb.ProblemConflict, What: what, Todo: todo}}
	}
	return []*pdpb.StoreProblem{{
		Kind: pdpb.ProblemConflict,
		What: fmt.Sprintf("it serves without store %v, which has seen another history of it: %.300q", peer, p.byPeer[peer].text),
		Todo: fmt.Sprintf("stop store %v and keep its directory, which may hold writes that the others lack; "+
			"to get those as kept copies, delete only its file witnessed, and start it (docs/operations/volume-snapshots.md)", peer),
	}}
}
