package transact

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/write"
)

// leaderWait is the phase in which a transaction waits for one of its shards to get a leader (X26). It waits by
// sending the shard a read, which is answered as soon as there is a leader. Trying to commit instead would keep the
// keys in the other shards locked for the whole wait.
type leaderWait struct{ step *Step }

// leaderless checks whether the transaction should wait for one of its shards to elect a leader. If so, it returns
// that shard, and one of the transaction's keys there if it has any. It finds none once such a wait has failed
// (t.cannotWait).
func (t *Txn) leaderless() (*routes.Route, []byte) {
	if t.cannotWait {
		return nil, nil
	}
	for _, w := range t.call.Request.GetBatchWrite().GetWrites() {
		if key := write.Of(w).Key; t.table.Find(key).Leaderless {
			return t.table.Find(key), key
		}
	}
	for key := range write.TxnKeys(t.call.Request.GetTxn()) {
		if route := t.table.Find(key); route.Leaderless {
			return route, key
		}
	}
	for keys := range write.Ranges(t.call.Request.GetTxn()) {
		for _, route := range t.table.Overlapping(write.HashesOf(keys)) {
			if route.Leaderless {
				return route, nil
			}
		}
	}
	return nil, nil
}

func (t *Txn) beginLeaderWait(route *routes.Route, key []byte) phase {
	if t.givesUpAt(route.Shard) {
		return nil
	}
	fetch := &kvpb.FetchRequest{OmitValues: true}
	if key != nil {
		fetch.Keys = [][]byte{key}
	}
	read := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}}
	return leaderWait{t.send(&Step{Request: read, Pin: parts.PinOf(route), Deadline: t.call.Deadline})}
}

func (w leaderWait) advance(t *Txn) bool {
	switch step := w.step; {
	case !step.ended:
		return false
	// The shard has been replaced, or has a leader again. Either way, the transaction can stop waiting for a leader.
	case step.moved, step.err == nil:
	case mayPass(step.err):
		t.fail(asRefusal(step.err))
	default:
		t.cannotWait = true
	}
	return true
}

// givesUpAt fails the transaction, instead of waiting for an election, if all of these hold:
//   - The given shard has no leader.
//   - The caller has set Options.FailFast.
//   - No earlier try can have taken effect.
//
// It reports whether it has done so. It must not be called while an attempt might still commit.
func (t *Txn) givesUpAt(shard ident.ShardID) bool {
	if route := t.table.Shard(shard); !t.call.FailFast || t.doubt != nil || route == nil || !route.Leaderless {
		return false
	}
	d := kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "shard %v has no leader that can be reached; nothing was written", shard)
	d.Shard = uint64(shard)
	t.fail(d)
	return true
}
