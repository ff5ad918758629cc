package cluster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Link is the path of messages from one store to another.
type Link struct{ From, To ident.StoreID }

// LinkFault says since when and why a link is broken.
type LinkFault struct {
	Since time.Time
	Cause string
}

// BrokenLinks holds the pairs of stores in which one store cannot reach the other. Such a fault may show nowhere
// else: both stores can still reach the placement driver, and the replicas of an idle shard do not fall behind.
type BrokenLinks map[Link]LinkFault

// Between returns a broken link between the given store and any of the other stores. It checks both directions,
// because Raft needs both.
func (b BrokenLinks) Between(store ident.StoreID, others ...ident.StoreID) (Link, bool) {
	for _, other := range others {
		for _, l := range [...]Link{{other, store}, {store, other}} {
			if _, broken := b[l]; broken {
				return l, true
			}
		}
	}
	return Link{}, false
}

// Separate reports whether two stores cannot replicate to each other.
func (b BrokenLinks) Separate(store, other ident.StoreID) bool {
	_, broken := b.Between(store, other)
	return broken
}

// Reached returns how many stores in "group" can exchange messages with the store "from". That store counts too if it
// is in the group.
func (b BrokenLinks) Reached(from ident.StoreID, group []ident.StoreID) (n int) {
	for _, to := range group {
		if !b.Separate(from, to) {
			n++
		}
	}
	return n
}

// String describes a link that is broken.
func (l Link) String() string { return fmt.Sprintf("store %v cannot reach store %v", l.From, l.To) }

// brokenLinks collects the broken links between all stores. After the loss of a zone, there are thousands.
func (v *View) brokenLinks(now time.Time) BrokenLinks {
	return v.brokenLinksAmong(slices.Collect(maps.Keys(v.stores)), now)
}

// brokenLinksAmong collects the broken links between some stores. Both the sender and the receiver can report a link as broken.
// The sender's report is preferred, because it says what went wrong. The receiver's report is needed if an open
// stream delivers nothing.
func (v *View) brokenLinksAmong(stores []ident.StoreID, now time.Time) (all BrokenLinks) {
	for _, id := range stores {
		s := v.stores[id]
		if s == nil || len(s.stats.GetBrokenLinks()) == 0 || !v.present(s, now) {
			continue
		}
		for _, reported := range s.stats.BrokenLinks {
			if !slices.Contains(stores, ident.StoreID(reported.Store)) {
				continue
			}
			other := v.stores[ident.StoreID(reported.Store)]
			if other == nil || other == s {
				continue
			}
			if all == nil {
				all = BrokenLinks{}
			}
			if !reported.Inbound {
				all[Link{id, other.id()}] = faultOf(reported, s.lastReport)
			} else if _, known := all[Link{other.id(), id}]; !known && other.sendsHeartbeats(id) {
				all[Link{other.id(), id}] = faultOf(reported, s.lastReport)
			}
		}
	}
	return all
}

// present reports whether the store has an open heartbeat stream, has sent a full report on it, and was heard from
// recently.
func (v *View) present(s *store, now time.Time) bool {
	return v.connected(s, now) && s.hasFullReport && !s.absent
}

// sendsHeartbeats reports whether the store "to" can expect heartbeats from store s. The two stores must share a Raft
// group. In addition, s must be connected to the driver, and healthy enough to send heartbeats.
func (s *store) sendsHeartbeats(to ident.StoreID) bool {
	for _, r := range s.replicas {
		if r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && peerOn(r.Peers, to) != nil {
			return !s.absent && !fitness.FromStats(s.stats).Blocks(fitness.Heartbeat)
		}
	}
	return false
}

func faultOf(l *pdpb.BrokenLink, reportedAt time.Time) LinkFault {
	return LinkFault{reportedAt.Add(-time.Duration(l.ForMs) * time.Millisecond), phrase.Printable(l.Cause)}
}

// among returns a broken link between the stores of any two of the given peers, if there is one.
func (b BrokenLinks) among(peers []*metapb.Peer) (Link, bool) {
	for i, p := range peers {
		for _, other := range peers[:i] {
			if l, broken := b.Between(ident.StoreID(p.Store), ident.StoreID(other.Store)); broken {
				return l, true
			}
		}
	}
	return Link{}, false
}
