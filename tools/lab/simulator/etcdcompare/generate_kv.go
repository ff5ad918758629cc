package etcdcompare

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	maxTxnOps   = 128
	maxTxnDepth = 3
	// invalidEnum is no value of any enum of the API.
	invalidEnum = 9
)

// key returns one of few keys, which are prefixes of each other and have the lowest and highest bytes. With the clock
// there are at most twelve, up to which etcd's sort keeps equal elements in order.
func (g *generator) key() []byte {
	return []byte(oneOf(g, "a", "a\x00", "a/1", "a/2", "a\xff", "b", "b{x}", "d", "r", "\xff", "\xff\xff"))
}

// keyRange returns a single key or a range. A few are malformed, empty or reversed.
func (g *generator) keyRange() (key, end []byte) {
	key, end = g.key(), g.key()
	switch n := g.random.IntN(50); {
	case n == 0:
		return nil, oneOf(g, nil, []byte("!"))
	case n < 20:
		return key, nil
	case n < 28:
		return key, []byte{0}
	case n < 32:
		return key, append(slices.Clone(key), 0)
	case n < 48 && bytes.Compare(key, end) > 0:
		return end, key
	}
	return key, end
}

func (g *generator) value() []byte { return []byte(oneOf(g, "", "1", "1", "2", "10", "\x00", "\xff")) }

func (g *generator) between(low, high int64) int64 { return low + g.random.Int64N(high-low+1) }

// revision prefers the borders of the history.
func (g *generator) revision() int64 {
	now := g.etcd.revision
	switch g.random.IntN(8) {
	case 0:
		return g.floor
	case 1:
		return g.floor + g.between(-1, 1)
	case 2:
		return now + g.between(0, 2)
	case 3:
		return oneOf(g, -2, -1, 0, 1, g.floor/2)
	case 4, 5:
		return g.recentRevision()
	}
	return g.between(g.floor, now)
}

func (g *generator) recentRevision() int64 { return max(0, g.etcd.revision-g.random.Int64N(15)) }

func (g *generator) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{Serializable: g.oneIn(5), KeysOnly: g.oneIn(5), CountOnly: g.oneIn(10)}
	r.Key, r.RangeEnd = g.keyRange()
	if g.oneIn(3) {
		r.Revision = g.revision()
	}
	if g.oneIn(2) {
		r.Limit = oneOf[int64](g, 1, 1, 2, 3, 5, -1, 1<<62)
	}
	if g.oneIn(3) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.enum(3)), pb.RangeRequest_SortTarget(g.enum(5))
		if g.oneIn(2) {
			r.Key, r.RangeEnd = []byte("a"), []byte{0}
		}
	}
	for _, filter := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
		if g.oneIn(12) {
			*filter = oneOf(g, g.recentRevision(), g.recentRevision(), g.revision())
		}
	}
	return r
}

// enum returns one of the given number of values, or rarely an invalid one.
func (g *generator) enum(values int32) int32 {
	if g.oneIn(60) {
		return invalidEnum
	}
	return g.random.Int32N(values)
}

func (g *generator) putRequest() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(10), IgnoreLease: g.oneIn(10)}
	if !r.IgnoreValue || g.oneIn(8) {
		r.Value = g.value()
	}
	if g.oneIn(4) && (!r.IgnoreLease || g.oneIn(2)) {
		r.Lease = g.lease()
	}
	if g.oneIn(100) {
		r.Key = nil
	}
	return r
}

func (g *generator) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.oneIn(2)}
	if g.oneIn(2) {
		r.Key, r.RangeEnd = g.keyRange()
	}
	return r
}

// txnRequest returns a Txn in which no put keeps the value or lease of a key that the Txn may have deleted. etcd's check
// for duplicate keys misses some of those, and etcd then panics.
func (g *generator) txnRequest() *pb.TxnRequest {
	var writes txnWrites
	txn := g.nestedTxn(1, g.oneIn(6), &writes)
	for _, put := range writes.puts {
		for _, d := range writes.deletions {
			if bytes.Equal(put.Key, d.Key) || (len(d.RangeEnd) > 0 && bytes.Compare(put.Key, d.Key) > 0) {
				put.IgnoreValue, put.IgnoreLease = false, false
			}
		}
	}
	return txn
}

type txnWrites struct {
	puts      []*pb.PutRequest
	deletions []*pb.DeleteRangeRequest
}

func (g *generator) nestedTxn(depth int, readOnly bool, writes *txnWrites) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for range oneOf(g, 0, 1, 1, 1, 2) {
		txn.Compare = append(txn.Compare, g.comparison())
	}
	for _, branch := range []*[]*pb.RequestOp{&txn.Success, &txn.Failure} {
		for range g.random.IntN(6 - depth) {
			op := &pb.RequestOp{}
			switch n := g.random.IntN(200); {
			case n == 0: // malformed
			case n < 30 && depth < maxTxnDepth:
				op = txnOp(g.nestedTxn(depth+1, readOnly, writes))
			case n < 115 || readOnly:
				op = rangeOp(g.rangeRequest())
			case n < 170:
				writes.puts = append(writes.puts, g.putRequest())
				op = putOp(writes.puts[len(writes.puts)-1])
			default:
				writes.deletions = append(writes.deletions, g.deleteRequest())
				op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: writes.deletions[len(writes.deletions)-1]}
			}
			*branch = append(*branch, op)
		}
	}
	return txn
}

func (g *generator) comparison() *pb.Compare {
	c := &pb.Compare{Key: g.key(), Result: pb.Compare_CompareResult(g.enum(4)), Target: pb.Compare_CompareTarget(g.enum(5))}
	if g.oneIn(3) {
		c.Key, c.RangeEnd = g.keyRange()
	}
	operand := c.Target
	if g.oneIn(20) {
		operand = pb.Compare_CompareTarget(g.random.IntN(6)) // of another target, or none
	}
	switch revision := oneOf(g, 0, g.recentRevision(), g.recentRevision()); operand {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.between(-1, 4)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: revision}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: revision}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: oneOf(g, 0, g.lease())}
	}
	return c
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}
