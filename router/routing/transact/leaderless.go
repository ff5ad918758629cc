package transact

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/write"
)

// leaderWait is the phase in which a transaction waits for one of its shards to get a leader (X26). An attempt
// to commit would lock the keys in the other shards for all that time. So this phase only sends a read to the
// shard, which locks nothing and is answered as soon as there is a leader.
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

// givesUpAt fails the transaction and returns true if the option FailFast is set and the given shard has no leader.
// It must be called only while no attempt can still commit.
func (t *Txn) givesUpAt(shard ident.ShardID) bool {
	if route := t.table.Shard(shard); !t.call.FailFast || t.doubt != nil || route == nil || !route.Leaderless {
		return false
	}
	d := kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "shard %v has no leader that can be reached; nothing was written", shard)
	d.Shard = uint64(shard)
	t.fail(d)
	return true
}
