package router_test

import (
	"bytes"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// callCases take the calls with several keys to their limits. The tags {a} and {b} lie in different shards of a spread
// namespace.
var callCases = []callCase{
	{name: "the most keys of a batch", refusals: 1, run: func(c *layoutClient) {
		for _, atomic := range []bool{false, true} {
			c.write(atomic, c.each(command.MaxBatch, "k", putting(100))...)
			c.read(atomic, c.each(command.MaxBatch, "k", getting)...)
		}
		c.write(true, c.each(command.MaxBatch+1, "k", deleting)...)
		c.scan(c.key("k"))
	}},
	{name: "the most operations of a transaction", refusals: 1, run: func(c *layoutClient) {
		c.txn(doing(c.each(512, "k", putting(200)), c.each(512, "k", getting)))
		c.txn(doing(c.each(command.MaxBatch, "k", getting)))
		c.txn(doing(c.each(command.MaxBatch+1, "k", deleting)))
		c.txn(c.otherwise(doing(c.each(500, "k", deleting)), c.each(500, "k", getting)))
	}},
	{name: "a write rolls the others back", run: func(c *layoutClient) {
		c.write(true, c.each(20, "k", putting(10))...)
		c.txn(doing(c.each(10, "k", deleting), c.each(20, "k", getting), c.each(20, "k", incrementing)))
		c.write(true, slices.Concat(c.each(5, "k", deleting), c.each(20, "k", incrementing))...)
		c.scan(c.key("k"))
	}},
	{name: "a range for each of 150 files", run: func(c *layoutClient) {
		c.write(true, c.each(150, "file", putting(10))...)
		txn := doing(c.each(150, "file", deleting))
		for _, op := range txn.ThenOps {
			txn.Compare = append(txn.Compare, c.scan(op.GetWrite().GetDelete().Key))
		}
		c.txn(txn)
		c.txn(txn)
		c.scan(c.key("file"))
	}},
	{name: "the most ranges of a transaction", refusals: 1, run: func(c *layoutClient) {
		c.txn(c.ifEmpty(command.MaxBatch-1, 10))
		c.txn(c.ifEmpty(command.MaxBatch, 10))
	}},
	{name: "the most ranges of a quiet transaction", onlyGRPC: true, refusals: 1, run: func(c *layoutClient) {
		c.txn(quiet(c.ifEmpty(command.MaxRanges, 100)))
		c.txn(quiet(c.ifEmpty(command.MaxRanges+1, 100)))
	}},
	{name: "the most keys of a quiet transaction", onlyGRPC: true, slow: true, refusals: 1, run: func(c *layoutClient) {
		c.txn(quiet(doing(c.each(command.MaxTxnKeys, "k", putting(400)))))
		c.txn(quiet(doing(c.each(command.MaxTxnKeys+1, "k", deleting))))
		txn := quiet(doing(c.each(command.MaxTxnKeys, "k", deleting)))
		txn.Compare = append(txn.Compare, c.scan(c.key("k")))
		c.txn(txn)
	}},
	{name: "the most bytes", slow: true, refusals: 2, run: func(c *layoutClient) {
		c.txn(doing(c.each(2, "{b}", putting(4_000_000)), c.each(1, "{a}", putting(300_000))))
		c.write(true, c.each(3, "k", putting(2_700_000))...)
		c.txn(doing(c.each(2, "{b}", getting), c.each(1, "{a}", getting), c.each(1, "n", incrementing)))
		c.txn(doing(c.each(2, "{b}", getting), c.each(1, "k", getting), c.each(1, "n", incrementing)))
		c.read(true, c.each(3, "k", getting)...)
		c.read(true, slices.Concat(c.each(3, "k", getting), c.each(1, "{a}", getting))...)
		c.scan(c.key())
	}},
	{name: "a transaction with a range edits 160 MB of strings", onlyGRPC: true, slow: true, run: func(c *layoutClient) {
		txn := doing(c.each(40, "{b}", func(key []byte) *kvpb.TxnOp {
			return txnOpOf(write.Write{Op: command.SetRange, Key: key, Number: 4_000_000, Value: []byte("1")})
		}))
		txn.Compare = append(txn.Compare, c.scan(c.key("{a}")))
		c.txn(txn)
	}},

	{name: "the ranges of a transaction, times the shards, exceed 48 MiB", run: func(c *layoutClient) {
		c.txn(c.ifEmpty(1000, 1600))
	}},
	{name: "both branches of a transaction read 8 MB in one shard", slow: true, run: func(c *layoutClient) {
		c.write(true, c.each(2, "{b}", putting(4_000_000))...)
		c.txn(c.otherwise(doing(c.each(1, "{a}", deleting), c.each(2, "{b}", getting)), c.each(2, "{b}", getting)))
	}},
	{name: "a transaction replaces over 8 MiB in one shard, and then reads those keys", slow: true, run: func(c *layoutClient) {
		// Only a shard other than the home needs the old values, and either tag may be the home.
		for _, tags := range [][]string{{"{a}", "{b}"}, {"{b}", "{a}"}} {
			for _, put := range c.each(3, tags[0], putting(3<<20)) {
				c.write(false, put)
			}
			c.txn(doing(c.each(3, tags[0], deleting), c.each(3, tags[0], getting), c.each(1, tags[1], deleting)))
		}
	}},
	{name: "a key nearly has 4 KiB", refusals: 1, run: func(c *layoutClient) {
		longest := command.MaxKey - len("{__ns:one__}0:") - len(untagged)
		for _, length := range []int{longest, longest + 1} {
			c.write(true, deleting(c.key(strings.Repeat("x", length))))
		}
	}},
}

// each returns an operation for each of n keys. No key begins with another.
func (c *layoutClient) each(n int, stem string, op func(key []byte) *kvpb.TxnOp) (ops []*kvpb.TxnOp) {
	for i := range n {
		ops = append(ops, op(c.key(stem, i, "/")))
	}
	return ops
}

// ifEmpty returns a transaction that increments a key if that many ranges, with prefixes of about that length, are empty.
func (c *layoutClient) ifEmpty(ranges, length int) *kvpb.TxnRequest {
	txn := doing(c.each(1, "count", incrementing))
	for i := range ranges {
		txn.Compare = append(txn.Compare, &kvpb.Compare{Range: &kvpb.RangeCondition{Prefix: c.key(i, strings.Repeat("x", length))}})
	}
	return txn
}

// otherwise gives a transaction a comparison that fails, and an else branch.
func (c *layoutClient) otherwise(txn *kvpb.TxnRequest, ops []*kvpb.TxnOp) *kvpb.TxnRequest {
	present := &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
	txn.Compare, txn.ElseOps = []*kvpb.Compare{{Key: c.key("{a}absent"), Condition: present}}, ops
	return txn
}

func doing(ops ...[]*kvpb.TxnOp) *kvpb.TxnRequest {
	return &kvpb.TxnRequest{ThenOps: slices.Concat(ops...)}
}

func quiet(txn *kvpb.TxnRequest) *kvpb.TxnRequest {
	txn.Quiet = true
	return txn
}

func putting(size int) func([]byte) *kvpb.TxnOp {
	value := bytes.Repeat([]byte("x"), size)
	return func(key []byte) *kvpb.TxnOp { return txnOpOf(write.Write{Op: command.Put, Key: key, Value: value}) }
}

func getting(key []byte) *kvpb.TxnOp {
	return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: key}}}
}

func deleting(key []byte) *kvpb.TxnOp { return txnOpOf(write.Write{Op: command.Delete, Key: key}) }

func incrementing(key []byte) *kvpb.TxnOp {
	return txnOpOf(write.Write{Op: command.Increment, Key: key, Number: 1})
}

func txnOpOf(w write.Write) *kvpb.TxnOp { return write.ToTxn(w.Request()) }
