package daemons

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// etcd is an in-memory fake of one placement driver's etcd. It implements only what pd/meta uses. Every write counts
// as durable at once.
type etcd struct {
	// addr is the address of the last placement driver that used this fake etcd. Only the test's main goroutine uses
	// it.
	addr string

	mu sync.Mutex
	// revisions holds the records of revision r at index r-1. Its maps are immutable.
	revisions []records
	changed   chan struct{} // closed and replaced by each revision
}

type records map[string]*mvccpb.KeyValue

func newEtcd() *etcd { return &etcd{revisions: []records{{}}, changed: make(chan struct{})} }

func (e *etcd) Clone() *etcd {
	e.mu.Lock()
	defer e.mu.Unlock()
	return &etcd{addr: e.addr, revisions: slices.Clone(e.revisions), changed: make(chan struct{})}
}

// update passes a copy of the records, and the next revision number, to the callback. If the callback changes the
// copy, the copy is stored as that revision.
func (e *etcd) update(edit func(next records, revision int64)) *pb.ResponseHeader {
	e.mu.Lock()
	defer e.mu.Unlock()
	last := e.revisions[len(e.revisions)-1]
	next := maps.Clone(last)
	edit(next, int64(len(e.revisions)+1))
	if !maps.Equal(last, next) {
		e.revisions = append(e.revisions, next)
		close(e.changed)
		e.changed = make(chan struct{})
	}
	return &pb.ResponseHeader{Revision: int64(len(e.revisions))}
}

func (e *etcd) txn(req *pb.TxnRequest) *pb.TxnResponse {
	resp := &pb.TxnResponse{}
	resp.Header = e.update(func(next records, revision int64) {
		resp.Succeeded = !slices.ContainsFunc(req.Compare, next.contradicts)
		ops := req.Failure
		if resp.Succeeded {
			ops = req.Success
		}
		for _, op := range ops {
			resp.Responses = append(resp.Responses, e.apply(op, next, revision))
		}
	})
	return resp
}

func (e *etcd) apply(op *pb.RequestOp, next records, revision int64) *pb.ResponseOp {
	if get := op.GetRequestRange(); get != nil {
		if get.Revision > 0 {
			next = e.revisions[get.Revision-1]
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

// awaitChange waits until the records in a key range differ from their state just before the given revision, or until
// ctx ends.
func (e *etcd) awaitChange(ctx context.Context, key, end []byte, revision int64) {
	for ctx.Err() == nil {
		e.mu.Lock()
		before, now, changed := e.revisions[revision-2], e.revisions[len(e.revisions)-1], e.changed
		e.mu.Unlock()
		if !slices.Equal(before.within(key, end), now.within(key, end)) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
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

// get serves an etcd range request, but ignores its sort order and limit. These matter only when several placement
// drivers compete for leadership, and a simulated cluster has only one.
func (r records) get(req *pb.RangeRequest) *pb.RangeResponse {
	all := r.within(req.Key, req.RangeEnd)
	return &pb.RangeResponse{Count: int64(len(all)), Kvs: slices.DeleteFunc(all, func(kv *mvccpb.KeyValue) bool {
		return kv.ModRevision < req.MinModRevision || req.MaxCreateRevision > 0 && kv.CreateRevision > req.MaxCreateRevision
	})}
}

func (r records) within(key, end []byte) (found []*mvccpb.KeyValue) {
	for k, kv := range r {
		if k == string(key) || k > string(key) && k < string(end) {
			found = append(found, kv)
		}
	}
	slices.SortFunc(found, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return found
}
