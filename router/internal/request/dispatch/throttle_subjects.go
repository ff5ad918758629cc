package dispatch

import (
	"bytes"
	"context"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// subject identifies writes with the same user, op and key. The throttle expects such writes to cost about the same,
// and remembers one cost for each subject.
type subject struct {
	user   string
	keySum uint64
	op     collection.Code // the op on a collection; zero for SETRANGE and SETBIT
	// compares is set for the comparisons of a transaction.
	compares bool
	// hint is set for the command of an etcd.
	hint Hint
}

// Hint marks a write whose encoding the dispatcher does not know as possibly expensive. Its sender chooses a value above
// zero for each kind of write that costs about the same.
type Hint uint8

type hintKey struct{}

// WithHint returns a context in which the command of an etcd passes through the throttle.
func WithHint(ctx context.Context, h Hint) context.Context {
	return context.WithValue(ctx, hintKey{}, h)
}

func appendHinted(ctx context.Context, targets []target, generic *kvpb.GenericWrite) []target {
	if generic.GetOp() != uint32(command.Etcd) {
		return targets
	}
	if hint, ok := ctx.Value(hintKey{}).(Hint); ok {
		return append(targets, target{subject: subject{hint: hint}, key: generic.Key})
	}
	return targets
}

// target is an operation in a write request that may need to be throttled, because it can be expensive despite its
// small size. An example is SETRANGE at a high offset.
type target struct {
	subject
	key   []byte
	shard ident.ShardID
	// rewrittenBytes estimates how many bytes a SETRANGE or SETBIT makes the store rewrite. The store rewrites the
	// whole string. The estimate is the write's byte offset, because the string ends up at least that long.
	rewrittenBytes int64
}

func (t *target) resolve(user string, table *routes.Table) {
	t.user, t.keySum = user, murmur3.Sum64(t.key)
	t.shard = table.Find(t.key).Shard
}

// appendTargets appends a target for each operation in a write request that may be expensive for a store to apply.
// The caller must set each target's user and shard.
func appendTargets(targets []target, r *kvpb.Request) []target {
	targets = appendWrite(targets, r.GetGeneric(), r.GetSetRange())
	for _, w := range r.GetBatchWrite().GetWrites() {
		targets = appendWrite(targets, w.GetGeneric(), w.GetSetRange())
	}
	if piece := r.GetLargeTxn().GetPiece(); piece.GetLast() {
		// The ops of a transaction in pieces are not visible here, so it counts as one that loads a collection.
		targets = append(targets, target{subject: subject{op: collection.Load}, key: piece.Key})
	}
	txn := request.TxnOf(r)
	for _, branch := range [...][]*kvpb.TxnOp{txn.GetThenOps(), txn.GetElseOps()} {
		for _, op := range branch {
			targets = appendOp(targets, op.GetGet().GetKey(), op.GetGet().GetOp())
			targets = appendWrite(targets, op.GetWrite().GetGeneric(), op.GetWrite().GetSetRange())
		}
	}
	return appendComparisons(targets, txn)
}

// appendComparisons appends one target for a transaction that compares ranges or many keys. A store reads each of
// those records, with its value. The key of the target is the start of the range with the most records, or else the
// first key.
func appendComparisons(targets []target, txn *kvpb.TxnRequest) []target {
	var widest *kvpb.RangeCondition
	for r := range write.Ranges(txn) {
		if widest == nil || len(r.Records) > len(widest.Records) {
			widest = r
		}
	}
	t := target{subject: subject{compares: true}}
	switch {
	case widest != nil:
		t.key, _ = write.Bounds(widest)
	case len(txn.GetCompare()) >= manyComparisons:
		t.key = txn.Compare[0].GetKey()
	default:
		return targets
	}
	return append(targets, t)
}

// appendWrite appends a write to "targets" if the write may be expensive for a store. Only SetRange, SetBit and ops
// on collections can be expensive. Both pointer arguments may be nil.
func appendWrite(targets []target, generic *kvpb.GenericWrite, setRange *kvpb.SetRangeRequest) []target {
	switch {
	case setRange != nil:
		return appendString(targets, setRange.Key, int64(setRange.Offset))
	case generic.GetOp() == uint32(command.SetBit):
		return appendString(targets, generic.Key, generic.Number/8)
	case generic.GetOp() == uint32(command.Collection) && collection.CodeOf(generic.Value) == collection.SetBitFields:
		return appendString(targets, generic.Key, int64(collection.PaddedLength(generic.Value)))
	case generic.GetOp() == uint32(command.Collection):
		return appendOp(targets, generic.Key, generic.Value)
	}
	return targets
}

func appendString(targets []target, key []byte, offset int64) []target {
	if offset <= budget.FreeBytes {
		return targets
	}
	// If the previous operation edits the same key, as in a pipeline, merge the two. The store rewrites the value
	// only once for consecutive edits.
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
