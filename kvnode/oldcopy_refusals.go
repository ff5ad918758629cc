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

// peerRefusals decides which refusals by other stores make this store stop (R70).
//
// A peer refuses a store if the store's history of boots contradicts what the peer remembers. Either of the two may
// be at fault: the peer may have met a clone, or run on a volume from before the cluster was restored. A refused
// store that is still starting stops, because no client depends on it yet. A store that already serves continues
// without that peer, and reports the conflict.
type peerRefusals struct {
	mu sync.Mutex
	// accepted is when the placement driver or enough peers first accepted this boot. It is zero until then.
	accepted time.Time
	byPeer   map[ident.StoreID]peerRefusal
}

type peerRefusal struct {
	text string
	at   time.Time
	// mutual says that this store, in turn, believes that the peer runs on an old copy of its data directory.
	mutual bool
}

func (p *peerRefusals) noteServing(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted.IsZero() {
		p.accepted = now
	}
}

// mustStop records a peer's answer to this store's handshake, and reports whether the store must stop. The refusal is
// nil if the peer has accepted the store.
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
	// This same boot has earlier reported more synced data to the peer than this store has now. This store has
	// therefore lost data, even if the peer itself runs on an old copy.
	reverted := r.Reason == peerpb.Refusal_REFUSAL_STALE_BOOT && r.OldCopy.GetSeenBoot() == boot
	return starting && !r.Mutual || outvoted || reverted
}

// credible counts the peers that refuse this store, except those that seem to run on old copies of their own
// directories. Otherwise several such outdated peers could add up to a majority. The caller holds mu.
func (p *peerRefusals) credible() (n int) {
	for _, r := range p.byPeer {
		if !r.mutual {
			n++
		}
	}
	return n
}

// expire forgets the refusals that are older than refusalLifetime. The caller holds mu.
func (p *peerRefusals) expire(now time.Time) {
	maps.DeleteFunc(p.byPeer, func(_ ident.StoreID, r peerRefusal) bool { return now.Sub(r.at) > refusalLifetime })
}

// problems names the first peer that refuses this store, if any.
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

// withConflicts wraps a store for the monitor, and adds refusals by other stores to the store's own problems.
type withConflicts struct {
	*store.Store
	refusals *peerRefusals
}

// Problems implements monitored.
func (s withConflicts) Problems() []*pdpb.StoreProblem {
	return append(s.Store.Problems(), s.refusals.problems(time.Now())...)
}
