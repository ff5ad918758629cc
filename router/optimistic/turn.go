package optimistic

import (
	"bytes"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/reserved"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	// claimAfter is how many conflicts a round has before it claims the turn.
	claimAfter = 2
	// turnTime is how long a turn outlasts twice the time of running the jobs. It covers a
	// round trip, and is the delay that a dead holder causes.
	turnTime = 250 * time.Millisecond
)

// turn keeps a router with slow scripts or a slow link from losing every conflict. Its failing
// commit creates a reserved key, and the commits of other routers fail while that key exists.
// Only progress depends on it: every commit still compares all that it read.
type turn struct {
	key  []byte // nil if no reserved key has the hash, because the tag contains "}" or is too long
	id   []byte
	held bool
}

func newTurn(key, id []byte) turn {
	t := turn{key: reserved.Turn(partition.Tag(key)), id: id}
	if len(t.key) > command.MaxKey || partition.Of(t.key) != partition.Of(key) {
		t.key = nil
	}
	return t
}

// extend makes a commit respect, release or claim the turn. It adds at most two parts.
func (t *turn) extend(txn *kvpb.TxnRequest, conflicts int, runTime time.Duration) {
	switch {
	case t.key == nil:
		return
	case t.held:
		txn.ThenOps = append(txn.ThenOps, write.ToTxn(t.release()))
	case len(txn.ThenOps) > 0:
		txn.Compare = append(txn.Compare, Unchanged(t.key, nil))
	}
	if conflicts >= claimAfter {
		claim := write.Write{
			Op: command.Put, Key: t.key, Value: t.id, Condition: Unchanged(t.key, nil).Condition,
			Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64((turnTime + 2*runTime).Milliseconds())}},
		}
		txn.ElseOps = append(txn.ElseOps, write.ToTxn(claim.Request()))
	}
}

// update takes the answer to the claim, if there was one.
func (t *turn) update(answers []*kvpb.TxnAnswer) {
	if len(answers) > 0 {
		claim := write.ResultOf(answers[0].GetWrite())
		t.held = claim.Applied || bytes.Equal(claim.Previous.GetValue(), t.id)
	}
}

func (t *turn) release() *kvpb.Request {
	w := write.Write{Op: command.Delete, Key: t.key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Value{Value: t.id}}}
	return w.Request()
}
