package etcd

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// The checks in this file need no data. Their order decides which of several errors a client gets, and is etcd's.

func checkRange(r *pb.RangeRequest) error {
	_, knownOrder := pb.RangeRequest_SortOrder_name[int32(r.GetSortOrder())]
	_, knownTarget := pb.RangeRequest_SortTarget_name[int32(r.GetSortTarget())]
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case !knownOrder || !knownTarget:
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) > 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// checkEncoded sees a gRPC request before it is decoded. The decoder recurses without a limit, and a Txn with too many
// parts should not take their memory only to be refused.
func (s *Server) checkEncoded(wire []byte, request any) error {
	if _, nests := request.(*pb.TxnRequest); !nests {
		return nil
	}
	walk := txnWalk{maxOps: s.config.MaxTxnOps}
	return walk.check(wire, 0)
}

// txnWalk counts the comparisons and operations of an encoded Txn.
type txnWalk struct{ maxOps, parts int }

// check walks a TxnRequest at an even level, and a RequestOp at an odd one. It applies maxOps only to the outermost Txn,
// because etcd reports the errors of earlier operations before those of a nested one.
func (w *txnWalk) check(wire []byte, level int) error {
	const compare, failure, requestTxn = 1, 3, 4 // the numbers of the fields; success lies between the first two
	if level == 2*core.MaxDepth {
		return rpctypes.ErrGRPCTooManyOps
	}
	var lengths [failure + 1]int
	for len(wire) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(wire)
		size := -1
		if tagSize > 0 && kind != protowire.StartGroupType { // Groups nest too, and proto3 has none.
			size = protowire.ConsumeFieldValue(number, kind, wire[tagSize:])
		}
		if size < 0 {
			return status.Error(codes.InvalidArgument, "miruvor: the request is malformed: send a TxnRequest")
		}
		inTxn, isMessage := level%2 == 0, kind == protowire.BytesType
		isPart := inTxn && isMessage && number <= failure
		if isPart {
			w.parts++
			lengths[number]++
			if w.parts > core.MaxOps || (level == 0 && lengths[number] > w.maxOps) {
				return rpctypes.ErrGRPCTooManyOps
			}
		}
		if (isPart && number != compare) || (!inTxn && isMessage && number == requestTxn) {
			nested, _ := protowire.ConsumeBytes(wire[tagSize:])
			if err := w.check(nested, level+1); err != nil {
				return err
			}
		}
		wire = wire[tagSize+size:]
	}
	return nil
}

// checkTxn leaves duplicate keys to the command's own validation. A nested Txn may have as many operations as those around it have left.
func checkTxn(r *pb.TxnRequest, maxOps int) error {
	left := maxOps - max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	if left < 0 {
		return rpctypes.ErrGRPCTooManyOps
	}
	if slices.ContainsFunc(r.GetCompare(), func(c *pb.Compare) bool { return len(c.GetKey()) == 0 }) {
		return rpctypes.ErrGRPCEmptyKey
	}
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch {
			if err := checkOp(op, left); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOp(op *pb.RequestOp, maxOps int) error {
	switch r := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(r.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(r.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return checkDelete(r.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return checkTxn(r.RequestTxn, maxOps)
	}
	return rpctypes.ErrGRPCKeyNotFound // etcd's answer to an empty operation
}
