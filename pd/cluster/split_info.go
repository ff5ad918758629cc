package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/partition"
)

// SplitInfo is what the split scheduler needs to know about a shard. It is derived only from etcd and the stores'
// current reports, so a new leading driver reaches the same decisions.
type SplitInfo struct {
	Range partition.Range
	// Running is set from the start of a split until the children take over or the split is abandoned.
	Running bool
	// Failures counts the attempts to split the shard that were given up. The next three fields describe the latest
	// of these attempts.
	Failures int
	FailedAt time.Time
	Failure  string
	Diverged bool
	// ParentBytes is the size that this shard's parent had when it split. SiblingBytes is the current size of the
	// parent's other half, even if that half has split further. SiblingHashes is the width of that half's hash range.
	// All three are zero if the shard has no parent.
	ParentBytes, SiblingBytes, SiblingHashes uint64
	// Namespaces lists the namespaces that lie wholly in this shard, by ascending hash.
	Namespaces []NamespaceInfo
}

func (v *View) splitInfo(sh *shard, now time.Time) SplitInfo {
	split := sh.record.GetSplit()
	info := SplitInfo{Range: RangeOf(sh.record.GetRange()), Running: split.Pending()}
	if split.GetState() == metapb.SplitState_SPLIT_STATE_VOID {
		info.Failures = int(split.Attempt)
		info.FailedAt = now.Add(-v.dates.Age(split.EndedMs, now))
		info.Failure = split.CancelReason
		info.Diverged = split.Diverged
	}
	if parent := v.anyShard(ident.ShardID(sh.record.Parent)); parent != nil {
		info.ParentBytes = parent.record.GetSplit().GetBytes()
		info.SiblingBytes = v.childBytes(parent, sh)
		info.SiblingHashes = Width(RangeOf(parent.record.GetRange())) - Width(info.Range)
	}
	return info
}

// childBytes returns the total size of all shards that descend from the given parent through splits. It leaves out
// the child that is passed as the second argument.
func (v *View) childBytes(parent, except *shard) (bytes uint64) {
	for _, c := range parent.record.GetSplit().GetChildren() {
		switch child := v.anyShard(ident.ShardID(c.Shard)); {
		case child == nil, child == except:
		case child.record.GetSplit().Ended():
			bytes += v.childBytes(child, nil)
		default:
			if leader := v.stores[child.leaderView.leader.Store()]; leader != nil {
				bytes += leader.replicas[child.id()].GetBytes()
			}
		}
	}
	return bytes
}

// SplitBacklog counts the splits under way, and the bytes that they have yet to copy.
func (v *View) SplitBacklog(now time.Time) (running int, bytes uint64) {
	for id := range v.splits {
		p := v.SplitProgress(id, now)
		bytes += p.BytesTotal - min(p.BytesDone, p.BytesTotal)
	}
	return len(v.splits), bytes
}

// WhyNoShard returns a message that says why no shard with the given ID serves requests.
func (v *View) WhyNoShard(id ident.ShardID) string {
	switch sh := v.dormant[id]; {
	case sh == nil:
		return fmt.Sprintf("there is no shard %v; `miructl shard ls` lists them", id)
	case sh.record.Split.Ended():
		return fmt.Sprintf("shard %v has split into %s; `miructl shard ls` lists the shards that serve", id, phrase.Children(sh.record.Split))
	default:
		return fmt.Sprintf("shard %v has never served: it belongs to a split of shard %d that is running or was given up", id, sh.record.Parent)
	}
}
