package schedule

import (
	"maps"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// Shrinkage notices that data is being deleted, from the sizes of the shards alone. So it covers deletions of ranges,
// flushes and mass expiry alike.
//
// A deletion reaches the shards one after another. Until it ends, the stores' loads differ, and a move that evens them
// out would copy data that is about to go, and be reversed later. Meanwhile a replica therefore moves for balance only
// if the numbers of replicas call for that too. A new store still gets its share, and a full disk is still relieved.
//
// The zero value is ready for use. It is owned by the caller of Observe.
type Shrinkage struct {
	marks map[ident.ShardID]sizeMark
	// began and last are when the present deletion was first and last seen to shrink a shard.
	began, last time.Time
}

// sizeMark is the largest recent size of a shard. Each replica has its own estimate, so a mark holds for one leader.
type sizeMark struct {
	leader ident.PeerID
	bytes  uint64
	at     time.Time
}

// Observe takes a new survey, and reports whether a deletion is under way. Call it before the survey's [Pass].
func (s *Shrinkage) Observe(survey *cluster.Survey) bool {
	now := survey.At
	if s.marks == nil {
		s.marks = map[ident.ShardID]sizeMark{}
	}
	if len(s.marks) > len(survey.Shards) {
		maps.DeleteFunc(s.marks, func(id ident.ShardID, _ sizeMark) bool { return survey.Shard(id) == nil })
	}
	for i := range survey.Shards {
		if !s.shrinks(&survey.Shards[i], now) {
			continue
		}
		if now.Sub(s.last) > shrinkWindow {
			s.began = now
		}
		s.last = now
	}
	return now.Sub(s.last) <= shrinkWindow && now.Sub(s.began) <= maxShrinkage
}

// shrinks compares a shard with its mark, and updates the mark.
func (s *Shrinkage) shrinks(sh *cluster.ShardInfo, now time.Time) bool {
	if sh.Leader == 0 {
		return false // Its size is unknown.
	}
	mark := s.marks[sh.ID]
	lost := float64(mark.bytes) - float64(sh.Bytes)
	shrunk := mark.leader == sh.Leader && lost >= max(minShrinkBytes, shrinkShare*float64(mark.bytes))
	if shrunk || lost <= 0 || mark.leader != sh.Leader || now.Sub(mark.at) > shrinkWindow {
		s.marks[sh.ID] = sizeMark{sh.Leader, sh.Bytes, now}
	}
	return shrunk
}

// awaitsDeletion reports whether a move between two stores must wait, because only their bytes could justify it.
func (ps *pass) awaitsDeletion(from, to int) bool {
	if !ps.shrinking {
		return false
	}
	wf, wt := ps.ReplicaWeight(from), ps.ReplicaWeight(to)
	return float64(ps.Accounts[from].Replicas)/wf-float64(ps.Accounts[to].Replicas)/wt < gapShare*(1/wf+1/wt)
}

func (ps *pass) explainShrinkage() {
	if ps.shrinking {
		ps.say("shards have shrunk in the last %v, as in a deletion, so replicas move only where their numbers are uneven too", shrinkWindow)
	}
}
