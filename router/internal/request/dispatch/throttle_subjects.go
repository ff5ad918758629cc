package dispatch

import (
	"bytes"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
)

// subject is what the throttle remembers a cost for: one user's op on one key.
type subject struct {
	user   string
	keySum uint64
	op     collection.Code // zero for a string
}

// target is an operation in a request that may be costly: the work that the operation causes does not follow from its
// size.
type target struct {
	subject
	key   []byte
	shard ident.ShardID
	// rewrittenBytes is a lower bound on the size of the string that the operation rewrites.
	rewrittenBytes int64
}

func (t *target) resolve(user string, table *routes.Table) {
	t.user, t.keySum = user, murmur3.Sum64(t.key)
	t.shard = table.Find(t.key).Shard
}

// appendTargets appends those operations of a writing request that may be costly. It does not set their fields user
// and shard.
func appendTargets(targets []target, r *kvpb.Request) []target {
	targets = appendWrite(targets, r.GetGeneric(), r.GetSetRange())
	for _, w := range r.GetBatchWrite().GetWrites() {
		targets = appendWrite(targets, w.GetGeneric(), w.GetSetRange())
	}
	txn := request.TxnOf(r)
	for _, branch := range [...][]*kvpb.TxnOp{txn.GetThenOps(), txn.GetElseOps()} {
		for _, op := range branch {
			targets = appendOp(targets, op.GetGet().GetKey(), op.GetGet().GetOp())
			targets = appendWrite(targets, op.GetWrite().GetGeneric(), op.GetWrite().GetSetRange())
		}
	}
	return targets
}

// appendWrite appends a target for one write, if the write may be costly. Only generic writes and SetRange can be
// costly. The arguments generic and setRange may both be nil.
func appendWrite(targets []target, generic *kvpb.GenericWrite, setRange *kvpb.SetRangeRequest) []target {
	switch {
	case setRange != nil:
		return appendString(targets, setRange.Key, int64(setRange.Offset))
	case generic.GetOp() == uint32(command.SetBit):
		return appendString(targets, generic.Key, generic.Number/8)
	case generic.GetOp() == uint32(command.Collection):
		return appendOp(targets, generic.Key, generic.Value)
	}
	return targets
}

func appendString(targets []target, key []byte, offset int64) []target {
	if offset <= budget.FreeBytes {
		return targets
	}
	// Consecutive edits of one key, as in a pipeline, rewrite the value only once.
	if last := len(targets) - 1; last >= 0 && bytes.Equal(targets[last].key, key) {
		targets[last].rewrittenBytes = max(targets[last].rewrittenBytes, offset)
		return targets
	}
	return append(targets, target{key: key, rewrittenBytes: offset})
}

func appendOp(targets []target, key, op []byte) []target {
	if len(op) == 0 || !collection.IsOpenEnded(op) {
		return targets
	}
	return append(targets, target{subject: subject{op: collection.CodeOf(op)}, key: key})
}
