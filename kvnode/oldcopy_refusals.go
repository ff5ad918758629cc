package kvnode

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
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
type peerRefusals struct {
	mu sync.Mutex
	// accepted is when the placement driver or enough peers first allowed this boot of the store to serve. It is zero
	// until then.
	accepted time.Time
	byPeer   map[ident.StoreID]peerRefusal
}

type peerRefusal struct {
	text string
	at   time.Time
	// mutual is true if the suspicion goes both ways: the peer refuses this store, and this store believes that the
	// peer's data directory is an outdated copy.
	mutual bool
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
	if r == nil || verdictOfPeer(r) == nil && r.Reason != peerpb.Refusal_REFUSAL_TOO_OLD {
		delete(p.byPeer, from)
		return false
	}
	if p.byPeer == nil {
		p.byPeer = map[ident.StoreID]peerRefusal{}
	}
	p.byPeer[from] = peerRefusal{r.Text, now, r.Mutual}
	p.expire(now)

	starting := p.accepted.IsZero() || now.Sub(p.accepted) < servingAfter
	outvoted := p.credible() > max(1, peers/2)
	// "reverted" is true if this store has lost data while running. The proof is that the peer has seen more synced
	// data from the current boot than the store has now. Even a peer with an outdated data directory can be believed
	// on this point.
	reverted := r.Reason == peerpb.Refusal_REFUSAL_STALE_BOOT && r.OldCopy.GetSeenBoot() == boot
	return starting && !r.Mutual || outvoted || reverted
}

// credible counts the peers that refuse this store's handshake and can be believed. A peer is not believed if its own
// data directory seems to be an outdated copy. Otherwise a majority of such peers could make a healthy store stop.
// The caller holds mu.
func (p *peerRefusals) credible() (n int) {
	for _, r := range p.byPeer {
		if !r.mutual {
			n++
		}
	}
	return n
}

// expire forgets each refused handshake that is older than refusalLifetime. The caller holds mu.
func (p *peerRefusals) expire(now time.Time) {
	maps.DeleteFunc(p.byPeer, func(_ ident.StoreID, r peerRefusal) bool { return now.Sub(r.at) > refusalLifetime })
}

// problems returns one problem if any peer refuses this store's handshake. The problem names the refusing peer with
// the lowest ID.
func (p *peerRefusals) problems(now time.Time) []*pdpb.StoreProblem {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	if len(p.byPeer) == 0 {
		return nil
	}
	peer := slices.Min(slices.Collect(maps.Keys(p.byPeer)))
	return []*pdpb.StoreProblem{{
		Kind: pdpb.ProblemConflict,
		What: fmt.Sprintf("it serves without store %v, which has seen another history of it: %.300q", peer, p.byPeer[peer].text),
		Todo: fmt.Sprintf("stop store %v and keep its directory, which may hold writes that the others lack; "+
			"to get those as kept copies, delete only its file witnessed, and start it (docs/operations/volume-snapshots.md)", peer),
	}}
}

// withConflicts wraps a store to extend its list of problems. It adds a problem while a peer refuses the store's
// handshake.
type withConflicts struct {
	*store.Store
	refusals *peerRefusals
}

// Problems returns the store's own problems, and adds a problem if peers refuse the store's handshake.
func (s withConflicts) Problems() []*pdpb.StoreProblem {
	return append(s.Store.Problems(), s.refusals.problems(time.Now())...)
}
