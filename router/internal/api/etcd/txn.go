package etcd

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// Txn runs a transaction. One that cannot write stays out of the log.
func (k kvService) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(req, k.config.MaxTxnOps); err != nil {
		return nil, err
	}
	size := survey(req)
	if size.scans > maxTxnScans {
		return nil, rpctypes.ErrGRPCTooManyOps
	}
	ctx, sp, done, err := k.admit(ctx, call{name: "txn", keys: size.ops, bytes: proto.Size(req), partBytes: size.parts * txnPartBytes, request: req})
	if err != nil {
		return nil, err
	}
	defer done()
	run := sp.readTxn
	if size.writes {
		run = sp.writeTxn
	}
	response, revision, err := run(ctx, req, &core.Command{Kind: core.Transact, Txn: txnOf(req)})
	if err != nil {
		return nil, err
	}
	response.Header = k.header(sp, revision)
	return response, nil
}

// txnOf translates a Txn that has passed checkTxn. The result shares its bytes.
func txnOf(req *pb.TxnRequest) core.Txn {
	t := core.Txn{If: make([]core.Compare, len(req.GetCompare())), Then: opsOf(req.GetSuccess()), Else: opsOf(req.GetFailure())}
	for i, c := range req.GetCompare() {
		t.If[i] = compareOf(c)
	}
	return t
}

// compareOf takes an operand that does not belong to the target for zero, as etcd does.
func compareOf(c *pb.Compare) core.Compare {
	out := core.Compare{Span: core.Span{Key: c.Key, End: c.RangeEnd}, Target: core.Target(c.Target), Relation: core.Relation(c.Result)}
	switch c.Target {
	case pb.Compare_VERSION:
		out.Number = c.GetVersion()
	case pb.Compare_CREATE:
		out.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Number = c.GetModRevision()
	case pb.Compare_LEASE:
		out.Number = c.GetLease()
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
	}
	return out
}

func opsOf(branch []*pb.RequestOp) []core.Op {
	ops := make([]core.Op, len(branch))
	for i, op := range branch {
		switch r := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			ops[i] = core.Op{Kind: core.Get, Revision: r.RequestRange.Revision}
		case *pb.RequestOp_RequestPut:
			p := r.RequestPut
			ops[i] = core.Op{
				Kind: core.Put, Span: core.Span{Key: p.Key}, Value: p.Value, Lease: p.Lease,
				IgnoreValue: p.IgnoreValue, IgnoreLease: p.IgnoreLease, LeaseFirst: true,
			}
		case *pb.RequestOp_RequestDeleteRange:
			ops[i] = core.Op{Kind: core.Delete, Span: core.Span{Key: r.RequestDeleteRange.Key, End: r.RequestDeleteRange.RangeEnd}}
		case *pb.RequestOp_RequestTxn:
			ops[i] = core.Op{Kind: core.Nested, Txn: new(txnOf(r.RequestTxn))}
		}
	}
	return ops
}

// writeTxn sends the command, and then reads what the operations have seen. It returns the revision for the header.
func (s *space) writeTxn(ctx context.Context, req *pb.TxnRequest, command *core.Command) (*pb.TxnResponse, int64, error) {
	out, err := s.send(ctx, command)
	if err != nil {
		auditDeletions(ctx, req, nil, err)
		return nil, 0, err
	}
	root, err := command.Txn.Steps(&out)
	if err != nil {
		auditDeletions(ctx, req, nil, err)
		return nil, 0, afterWrite(err, out.Revision)
	}
	var results results
	response := results.txn(req, &root)
	auditDeletions(ctx, req, response, nil)
	if len(results.reads) > 0 {
		err = s.readOnce(ctx, results.keys, results.read)
	}
	if changed := root.Revision == root.At.Revision; err != nil && changed {
		return nil, 0, afterWrite(err, out.Revision)
	}
	return response, out.Revision, toEtcd(err)
}

// readTxn is like writeTxn for a Txn without writes, and evaluates the comparisons itself.
func (s *space) readTxn(ctx context.Context, req *pb.TxnRequest, command *core.Command) (response *pb.TxnResponse, revision int64, err error) {
	if err := command.Validate(); err != nil {
		return nil, 0, toEtcd(err)
	}
	points := appendPoints(nil, req)
	err = s.read(ctx, points, func(r *reader) error {
		out := core.Outcome{Revision: r.head.Revision}
		if err := r.choose(&command.Txn, &out, &lookahead{points}); err != nil {
			return err
		}
		root, err := command.Txn.Steps(&out)
		if err != nil {
			return err
		}
		var results results
		response, revision = results.txn(req, &root), out.Revision
		return results.read(r)
	})
	return response, revision, toEtcd(err)
}

// appendPoints adds the single keys of a Txn without writes, from all its branches.
func appendPoints(keys [][]byte, req *pb.TxnRequest) [][]byte {
	for _, c := range req.GetCompare() {
		keys = appendPoint(keys, c.Key, c.RangeEnd)
	}
	for _, op := range slices.Concat(req.GetSuccess(), req.GetFailure()) {
		if r := op.GetRequestRange(); r != nil {
			keys = appendPoint(keys, r.Key, r.RangeEnd)
		} else {
			keys = appendPoints(keys, op.GetRequestTxn())
		}
	}
	return keys
}

// choose adds the branches that a Txn takes to the outcome, and checks the revisions of their reads.
func (r *reader) choose(t *core.Txn, out *core.Outcome, ahead *lookahead) (err error) {
	ops, succeeded := t.Then, true
	for i := 0; i < len(t.If) && succeeded; i++ {
		if err := ahead.prefetch(r, t.If[i].Span); err != nil {
			return err
		}
		if succeeded, err = r.compare(&t.If[i]); err != nil {
			return err
		}
	}
	if !succeeded {
		ops = t.Else
	}
	out.Branches = append(out.Branches, succeeded)
	for i := 0; i < len(ops) && err == nil; i++ {
		switch op := &ops[i]; {
		case op.Kind == core.Nested:
			err = r.choose(op.Txn, out, ahead)
		case op.Revision > r.head.Revision:
			err = rpctypes.ErrGRPCFutureRev
		case op.Revision != 0 && r.head.isCompacted(op.Revision):
			err = rpctypes.ErrGRPCCompacted
		}
	}
	return err
}

func (r *reader) compare(c *core.Compare) (bool, error) {
	keys, err := r.open(c.Span, core.After(r.head.Revision), 0)
	held, empty := true, true
	for err == nil && held && !keys.done() {
		var page []keyState
		page, err = keys.next()
		empty = empty && len(page) == 0
		if c.Target != core.TargetValue {
			held = !slices.ContainsFunc(page, func(k keyState) bool { return !c.Holds(new(k.entry()), nil) })
		} else if err == nil {
			all, _ := valuesOf(page)
			err = r.visitChanges(all, func(_ int, found *change) { held = held && c.Holds(&found.Entry, found.Value) })
		}
	}
	if empty {
		return c.HoldsIfEmpty(), err
	}
	return held, err
}

// results builds the response of a Txn that has run. The reads complete it.
type results struct {
	reads []plannedRead
	// keys are the single keys that they read.
	keys [][]byte
}

type plannedRead struct {
	span core.Span
	run  func(*reader) error
}

func (x *results) txn(req *pb.TxnRequest, step *core.Step) *pb.TxnResponse {
	branch := req.GetFailure()
	if step.Succeeded {
		branch = req.GetSuccess()
	}
	response := &pb.TxnResponse{Succeeded: step.Succeeded, Responses: make([]*pb.ResponseOp, len(branch))}
	for i, op := range branch {
		response.Responses[i] = x.op(op, &step.Steps[i])
	}
	return response
}

func (x *results) op(op *pb.RequestOp, step *core.Step) *pb.ResponseOp {
	header := &pb.ResponseHeader{Revision: step.Revision}
	switch req := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		result := &pb.ResponseOp_ResponseRange{}
		x.plan(req.RequestRange, step, func(found *pb.RangeResponse) { result.ResponseRange, found.Header = found, header })
		return &pb.ResponseOp{Response: result}
	case *pb.RequestOp_RequestPut:
		result := &pb.PutResponse{Header: header}
		if req.RequestPut.PrevKv {
			x.planPrevious(req.RequestPut.Key, step, result)
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: result}}
	case *pb.RequestOp_RequestDeleteRange:
		result := &pb.DeleteRangeResponse{Header: header, Deleted: step.Deleted}
		if d := req.RequestDeleteRange; d.PrevKv && step.Deleted > 0 {
			x.plan(&pb.RangeRequest{Key: d.Key, RangeEnd: d.RangeEnd}, step, func(found *pb.RangeResponse) { result.PrevKvs = found.Kvs })
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: result}}
	default:
		result := x.txn(op.GetRequestTxn(), step)
		result.Header = &pb.ResponseHeader{} // etcd leaves it empty
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: result}}
	}
}

// plan adds a read of what a step has seen. The response still lacks its values when "use" gets it.
func (x *results) plan(req *pb.RangeRequest, step *core.Step, use func(*pb.RangeResponse)) {
	x.keys = appendPoint(x.keys, req.Key, req.RangeEnd)
	x.reads = append(x.reads, plannedRead{core.Span{Key: req.Key, End: req.RangeEnd}, func(r *reader) error {
		found, err := r.rangeAt(req, step.At)
		if err == nil {
			use(found)
		}
		return err
	}})
}

func (x *results) planPrevious(key []byte, step *core.Step, result *pb.PutResponse) {
	x.keys = append(x.keys, key)
	x.reads = append(x.reads, plannedRead{core.Span{Key: key}, func(r *reader) error {
		found, err := r.rangeAt(&pb.RangeRequest{Key: key}, step.At)
		if err == nil && found.Count > 0 {
			r.places[len(r.places)-1] = &result.PrevKv
		}
		return err
	}})
}

func (x *results) read(r *reader) error {
	ahead := lookahead{x.keys}
	for _, read := range x.reads {
		if err := ahead.prefetch(r, read.span); err != nil {
			return err
		}
		if err := read.run(r); err != nil {
			return err
		}
	}
	return nil
}
