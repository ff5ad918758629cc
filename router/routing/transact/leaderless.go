package transact

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/write"
)

// leaderWait is the phase of a transaction over shards of which one has no leader (X26). An attempt
// would lock the keys in the other shards for as long as it waits. A read of that shard locks nothing,
// and ends as soon as there is a leader.
type leaderWait struct{ step *Step }

// leaderless returns a key whose shard has no leader, or nil.
func (t *Txn) leaderless() []byte {
	if t.cannotWait {
		return nil
	}
	lacksLeader := func(key []byte) bool { return t.table.Find(key).Leaderless }
	for _, w := range t.call.Request.GetBatchWrite().GetWrites() {
		if key := write.Of(w).Key; lacksLeader(key) {
			return key
		}
	}
	for key := range write.TxnKeys(t.call.Request.GetTxn()) {
		if lacksLeader(key) {
			return key
		}
	}
	return nil
}

func (t *Txn) beginLeaderWait(key []byte) phase {
	route := t.table.Find(key)
	if t.givesUpAt(route.Shard) {
		return nil
	}
	read := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: &kvpb.FetchRequest{Keys: [][]byte{key}, OmitValues: true}}}
	return leaderWait{t.send(&Step{Request: read, Pin: parts.PinOf(route), Deadline: t.call.Deadline})}
}

func (w leaderWait) advance(t *Txn) bool {
	switch step := w.step; {
	case !step.ended:
		return false
	case step.moved, step.err == nil: // the next phase has the new routes
	case mayPass(step.err):
		t.fail(asRefusal(step.err))
	default:
		t.cannotWait = true
	}
	return true
}

// givesUpAt fails a transaction with FailFast if a shard has no leader. No attempt may be able to commit.
func (t *Txn) givesUpAt(shard ident.ShardID) bool {
	if route := t.table.Shard(shard); !t.call.FailFast || t.doubt != nil || route == nil || !route.Leaderless {
		return false
	}
	d := kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "shard %v has no leader that can be reached; nothing was written", shard)
	d.Shard = uint64(shard)
	t.fail(d)
	return true
}
