package etcdcompare

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	queuePrefix, queueEnd = "queue/", "queue0"
	// txnOps is etcd's default limit.
	txnOps = 128
)

// RecordDeletions makes a conversation about a range in which so many keys are deleted, and a few are put again. It
// reads the revisions before, between and after those steps, and again when the first deletions have been trimmed.
func RecordDeletions(t testing.TB, seed uint64, keys int) *Conversation {
	server, stop := startEtcd(t, etcdsOwnQuota)
	defer stop()
	g := &generator{random: rand.New(rand.NewPCG(seed, 0)), etcd: newSession(t.Context(), server)}
	defer g.etcd.close()
	q := queue{generator: g, keys: keys}
	q.putEach(1)
	q.deleteSpan(keys/100, keys/2)
	floor := g.etcd.revision + 1
	q.putEach(keys / 50)
	q.deleteSpan(keys/3, keys-keys/100)
	q.putEach(keys / 30)
	q.readAll()
	call[pb.CompactionResponse](g, "KV/Compact", &pb.CompactionRequest{Revision: floor, Physical: true}, "")
	g.floor = floor
	g.add("time passes", (*session).passTime)
	q.readAll()
	g.deleteRange(&pb.DeleteRangeRequest{Key: []byte(queuePrefix), RangeEnd: []byte(queueEnd), PrevKv: true})
	return &Conversation{g.steps}
}

type queue struct {
	*generator

	keys int
	// revisions has one for each step so far.
	revisions []int64
}

func queueKey(n int) []byte { return fmt.Appendf(nil, "%s%06d", queuePrefix, n) }

func (q *queue) putEach(stride int) {
	txn := &pb.TxnRequest{}
	for n := 0; n < q.keys; n += stride {
		put := &pb.PutRequest{Key: queueKey(n), Value: q.value()}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		if len(txn.Success) == txnOps || n+stride >= q.keys {
			q.txn(txn)
			txn = &pb.TxnRequest{}
		}
	}
	q.revisions = append(q.revisions, q.etcd.revision)
}

func (q *queue) deleteSpan(from, to int) {
	q.deleteRange(&pb.DeleteRangeRequest{Key: queueKey(from), RangeEnd: queueKey(to)})
	q.revisions = append(q.revisions, q.etcd.revision)
}

func (q *queue) readAll() {
	start, end := []byte(queuePrefix), []byte(queueEnd)
	for _, revision := range q.revisions {
		q.get(&pb.RangeRequest{Key: start, RangeEnd: end, Revision: revision, CountOnly: true})
		q.get(&pb.RangeRequest{Key: queueKey(q.random.IntN(q.keys)), RangeEnd: end, Revision: revision, Limit: 40})
		q.get(&pb.RangeRequest{Key: queueKey(q.random.IntN(q.keys)), Revision: revision})
	}
	// This is the Txn of a lock, with a comparison of the whole range.
	owner := &pb.RangeRequest{Key: start, RangeEnd: end, Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND}
	q.txn(&pb.TxnRequest{
		Compare: []*pb.Compare{{Key: start, RangeEnd: end, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}},
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: queueKey(q.keys + len(q.steps))}}},
			{Request: &pb.RequestOp_RequestRange{RequestRange: owner}},
		},
	})
}
