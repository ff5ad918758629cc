package daemons

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// history is the content of a simulated etcd. It implements only what pd/meta uses. Copies of a history are independent.
type history struct {
	// bootstrap identifies the etcd that began this history. It is 0 on an empty disk.
	bootstrap uint64
	// revisions holds the records of revision r at index r-1. Its maps are immutable.
	revisions []records
	written   time.Time // orders the branches of a history, as Raft's terms do
}

type records map[string]*mvccpb.KeyValue

func (h *history) latest() records { return h.revisions[len(h.revisions)-1] }

func compareHistories(a, b history) int {
	return cmp.Or(a.written.Compare(b.written), len(a.revisions)-len(b.revisions))
}

// update passes a copy of the records, and the next revision number, to the callback. If the callback changes the
// copy, the copy is stored as that revision.
func (h *history) update(edit func(next records, revision int64)) *pb.ResponseHeader {
	next := maps.Clone(h.latest())
	edit(next, int64(len(h.revisions)+1))
	if !maps.Equal(h.latest(), next) {
		h.revisions, h.written = append(slices.Clip(h.revisions), next), time.Now()
	}
	return &pb.ResponseHeader{Revision: int64(len(h.revisions))}
}

func (h *history) txn(req *pb.TxnRequest) *pb.TxnResponse {
	resp := &pb.TxnResponse{}
	resp.Header = h.update(func(next records, revision int64) {
		resp.Succeeded = !slices.ContainsFunc(req.Compare, next.contradicts)
		ops := req.Failure
		if resp.Succeeded {
			ops = req.Success
		}
		for _, op := range ops {
			resp.Responses = append(resp.Responses, h.apply(op, next, revision))
		}
	})
	return resp
}

func (h *history) apply(op *pb.RequestOp, next records, revision int64) *pb.ResponseOp {
	if get := op.GetRequestRange(); get != nil {
		if get.Revision > 0 {
			next = h.revisions[get.Revision-1]
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: next.get(get)}}
	}
	if put := op.GetRequestPut(); put != nil {
		kv := &mvccpb.KeyValue{Key: put.Key, Value: put.Value, Lease: put.Lease, CreateRevision: revision, ModRevision: revision}
		if old := next[string(put.Key)]; old != nil {
			kv.CreateRevision = old.CreateRevision
		}
		next[string(put.Key)] = kv
		return &pb.ResponseOp{}
	}
	del := op.GetRequestDeleteRange()
	for _, kv := range next.within(del.Key, del.RangeEnd) {
		delete(next, string(kv.Key))
	}
	return &pb.ResponseOp{}
}

// changes compares the records of a key range with their state just before a revision.
func (h *history) changes(key, end []byte, revision int64) (events []*clientv3.Event) {
	before, now := h.revisions[min(int(revision)-1, len(h.revisions))-1], h.latest()
	for _, kv := range before.within(key, end) {
		if now[string(kv.Key)] == nil {
			events = append(events, &clientv3.Event{Type: mvccpb.Event_DELETE, Kv: kv})
		}
	}
	for _, kv := range now.within(key, end) {
		if before[string(kv.Key)] != kv {
			events = append(events, &clientv3.Event{Type: mvccpb.Event_PUT, Kv: kv})
		}
	}
	return events
}

func (r records) contradicts(c *pb.Compare) bool {
	kv := cmp.Or(r[string(c.Key)], &mvccpb.KeyValue{})
	switch {
	case c.Result == pb.Compare_EQUAL && c.Target == pb.Compare_CREATE:
		return kv.CreateRevision != c.GetCreateRevision()
	case c.Result == pb.Compare_EQUAL && c.Target == pb.Compare_MOD:
		return kv.ModRevision != c.GetModRevision()
	}
	panic("the simulated etcd lacks the comparison " + c.String())
}

// get serves a range request, but ignores its limit.
func (r records) get(req *pb.RangeRequest) *pb.RangeResponse {
	all := r.within(req.Key, req.RangeEnd)
	if req.SortTarget == pb.RangeRequest_CREATE {
		slices.SortFunc(all, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	}
	if req.SortOrder == pb.RangeRequest_DESCEND {
		slices.Reverse(all)
	}
	return &pb.RangeResponse{Count: int64(len(all)), Kvs: slices.DeleteFunc(all, func(kv *mvccpb.KeyValue) bool {
		return kv.ModRevision < req.MinModRevision || (req.MaxCreateRevision > 0 && kv.CreateRevision > req.MaxCreateRevision)
	})}
}

func (r records) within(key, end []byte) (found []*mvccpb.KeyValue) {
	for k, kv := range r {
		if k == string(key) || (k > string(key) && k < string(end)) {
			found = append(found, kv)
		}
	}
	slices.SortFunc(found, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return found
}
