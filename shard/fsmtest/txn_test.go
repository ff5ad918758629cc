package fsmtest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// cluster is a set of stores with one clock, and a coordinator that meets no failure. The ID of a
// shard is its index in stores plus one.
type cluster struct {
	t        rapid.TB
	nowMs    uint64
	stores   []*Store
	attempts uint64
	prepares uint64
}

func newCluster(t rapid.TB, shards int) *cluster {
	c := &cluster{t: t, nowMs: 1_000_000}
	now := func() time.Time { return time.UnixMilli(int64(c.nowMs)) }
	for i, hashes := range partition.Even(shards) {
		c.stores = append(c.stores, NewStore(Options{Shard: ident.ShardID(i + 1), Now: now, Hashes: hashes}))
	}
	return c
}

func (c *cluster) shardOf(hash partition.Hash) ident.ShardID {
	return ident.ShardID(1 + slices.IndexFunc(c.stores, func(s *Store) bool { return s.hashes.Contains(hash) }))
}

func (c *cluster) storeOf(key string) *Store { return c.stores[c.shardOf(partition.Of([]byte(key)))-1] }

// splitAll halves every shard.
func (c *cluster) splitAll() {
	var children []*Store
	for i, hashes := range partition.Even(2 * len(c.stores)) {
		children = append(children, c.stores[i/2].Child(ident.ShardID(i+1), hashes))
	}
	c.stores = children
}

// send requires a response of the request's kind.
func (c *cluster) send(shard ident.ShardID, r *kvpb.Request) *kvpb.Response {
	c.t.Helper()
	got := c.stores[shard-1].Do(r)
	if !request.Matches(r, got) {
		c.t.Fatalf("%v: %v", r, got)
	}
	return got
}

func (c *cluster) session(sequence uint64) *kvpb.Session {
	return &kvpb.Session{Client: 1, Sequence: sequence, FirstSentMs: c.nowMs}
}

// attemptAt is one attempt at a transaction.
type attemptAt struct {
	*write.Division
	c       *cluster
	attempt *kvpb.TxnAttempt
	session *kvpb.Session
}

// prepare begins an attempt, and prepares all parts but the home's.
func (c *cluster) prepare(r *kvpb.Request) *attemptAt {
	c.attempts++
	a := &attemptAt{Division: write.Divide(r, c.shardOf), c: c, session: r.Session}
	a.attempt = &kvpb.TxnAttempt{Id: fmt.Appendf(nil, "%016d", c.attempts), Home: uint32(a.Parts[0].Hash), LimitMs: c.nowMs + 5000}
	for _, p := range a.Parts[1:] {
		c.prepares++
		prepare := p.Prepare(a.attempt)
		prepare.Session = &kvpb.Session{Client: 2, Sequence: c.prepares, FirstSentMs: c.nowMs}
		p.Prepared = c.send(p.Shard, prepare).GetTxnPrepare()
	}
	return a
}

func (a *attemptAt) decide() *kvpb.TxnDecision {
	r := a.Decide(a.attempt)
	r.Session = a.session
	return a.c.send(a.Parts[0].Shard, r).GetTxnDecide()
}

func (a *attemptAt) abort(s *kvpb.Session) *kvpb.TxnDecision {
	return a.c.send(a.c.shardOf(a.Parts[0].Hash), write.Abort(a.attempt, s)).GetTxnAbort()
}

// finish finishes all parts, and lets the home forget.
func (a *attemptAt) finish(got *kvpb.TxnDecision) {
	for _, p := range a.Parts[1:] {
		p.Finished = a.c.send(a.c.shardOf(p.Hash), write.Finish(a.attempt, p.Hash, got)).GetTxnFinish()
	}
	forget := &kvpb.TxnForgetRequest{Attempts: []*kvpb.TxnAttempt{a.attempt}}
	a.c.send(a.c.shardOf(a.Parts[0].Hash), &kvpb.Request{Call: &kvpb.Request_TxnForget{TxnForget: forget}})
}

// do runs a transaction as a router does.
func (c *cluster) do(r *kvpb.Request) *kvpb.Response {
	if d := write.Divide(r, c.shardOf); len(d.Parts) == 1 {
		return c.stores[d.Parts[0].Shard-1].Do(r)
	}
	a := c.prepare(r)
	got := a.decide()
	a.finish(got)
	return a.Response(got)
}

// These keys lie in different quarters of the hash space, in this order.
var testKeys = func() (found [4]string) {
	for i := 0; slices.Contains(found[:], ""); i++ {
		key := fmt.Sprint("k", i)
		found[partition.Of([]byte(key))>>30] = key
	}
	return found
}()

func (c *cluster) contents() (text string) {
	for _, key := range testKeys {
		got := c.storeOf(key).Get(key)
		text += fmt.Sprintf("[%s: %v %q until %d]", key, got.Found, got.Value, got.ExpiryMs)
	}
	return text
}

func drawKey(t *rapid.T) []byte { return []byte(rapid.SampledFrom(testKeys[:]).Draw(t, "key")) }

func drawCondition(t *rapid.T) *kvpb.Condition {
	return rapid.SampledFrom([]*kvpb.Condition{
		{Is: &kvpb.Condition_Present{Present: true}}, {Is: &kvpb.Condition_Absent{Absent: true}}, {Is: &kvpb.Condition_Value{Value: []byte("1")}},
	}).Draw(t, "condition")
}

func drawWrite(t *rapid.T) *kvpb.Request {
	kinds := slices.DeleteFunc(command.Kinds(), func(k command.Kind) bool { return !k.IsWrite() || k == command.Collection || k == command.Etcd })
	w := write.Write{Op: rapid.SampledFrom(kinds).Draw(t, "kind"), Key: drawKey(t), Number: 1, ReturnPrevious: rapid.Bool().Draw(t, "previous")}
	w.Value = []byte(rapid.SampledFrom([]string{"1", "x", ""}).Draw(t, "value"))
	if rapid.IntRange(0, 5).Draw(t, "guarded") == 5 {
		w.Condition = drawCondition(t)
	}
	if w.Op == command.Expire || (w.Op == command.Put && rapid.Bool().Draw(t, "expires")) {
		w.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: rapid.Uint64Range(1, 6).Draw(t, "ttl")}}
	}
	return w.Request()
}

func drawOp(t *rapid.T) *kvpb.TxnOp {
	if rapid.IntRange(0, 2).Draw(t, "reads") == 2 {
		return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: drawKey(t), OmitValue: rapid.Bool().Draw(t, "omit")}}}
	}
	return write.ToTxn(drawWrite(t))
}

// drawTransaction returns a Txn, a LargeTxn or an atomic batch that writes.
func drawTransaction(t *rapid.T) *kvpb.Request {
	if rapid.IntRange(0, 3).Draw(t, "batch") == 3 {
		writes := rapid.SliceOfN(rapid.Map(rapid.Custom(drawWrite), write.ToBatch), 1, 5).Draw(t, "writes")
		return &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{Writes: writes, Atomic: true}}}
	}
	ops := rapid.SliceOfN(rapid.Custom(drawOp), 0, 6)
	txn := &kvpb.TxnRequest{
		ThenOps: append(ops.Draw(t, "then"), write.ToTxn(drawWrite(t))), ElseOps: ops.Draw(t, "else"), NonAtomic: rapid.Bool().Draw(t, "non-atomic"),
	}
	for range rapid.IntRange(0, 2).Draw(t, "comparisons") {
		txn.Compare = append(txn.Compare, &kvpb.Compare{Key: drawKey(t), Condition: drawCondition(t)})
	}
	if rapid.Bool().Draw(t, "large") {
		return &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn, Quiet: rapid.Bool().Draw(t, "quiet")}}}
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}

// without returns a response without some fields, at any depth.
func without(r *kvpb.Response, names ...protoreflect.Name) *kvpb.Response {
	var clearIn func(protoreflect.Message)
	clearIn = func(m protoreflect.Message) {
		m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			switch {
			case slices.Contains(names, field.Name()):
				m.Clear(field)
			case field.IsList():
				for i := range v.List().Len() {
					clearIn(v.List().Get(i).Message())
				}
			case field.Message() != nil:
				clearIn(v.Message())
			}
			return true
		})
	}
	r = proto.Clone(r).(*kvpb.Response)
	clearIn(r.ProtoReflect())
	return r
}

// Versions and shard IDs differ by design, and any failed comparison may be named.
func expectSame(t rapid.TB, what string, got, want *kvpb.Response) {
	t.Helper()
	ignored := []protoreflect.Name{"version", "shard", "failed_hash"}
	if !proto.Equal(without(got, ignored...), without(want, ignored...)) {
		t.Fatalf("%s:\ngot  %v\nwant %v", what, got, want)
	}
}

func TestATransactionOverShardsEqualsTheSameInOneShard(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		one, many := newCluster(t, 1), newCluster(t, rapid.SampledFrom([]int{1, 2, 2, 4}).Draw(t, "shards"))
		for sequence := range uint64(8) {
			r := drawTransaction(t)
			r.Session = one.session(sequence + 1)
			want := one.do(r)
			expectSame(t, "the first response", many.do(r), want)

			if len(many.stores) < 4 && rapid.IntRange(0, 3).Draw(t, "splits") == 3 {
				many.splitAll()
			}
			one.nowMs += rapid.Uint64Range(0, 3).Draw(t, "passes")
			many.nowMs = one.nowMs
			expectSame(t, "a retry", many.do(r), want)
			if got, want := many.contents(), one.contents(); got != want {
				t.Fatalf("the shards hold %s, want %s", got, want)
			}
		}
		for _, s := range many.stores {
			if counts := s.Txns().Counts(); counts.Parts+counts.PartBytes+counts.Commits > 0 {
				t.Fatalf("shard %v is left with %+v", s.shard.id, counts)
			}
		}
	})
}
