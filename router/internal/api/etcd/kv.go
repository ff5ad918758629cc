package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// kvService is etcd's service KV.
type kvService struct{ *Server }

// Put writes a key.
func (k kvService) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(req); err != nil {
		return nil, err
	}
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: req}}
	result, header, err := k.writeOne(ctx, call{name: "put", keys: 1, bytes: proto.Size(req), request: req}, op)
	if err != nil {
		return nil, err
	}
	response := result.GetResponsePut()
	response.Header = header
	return response, nil
}

// DeleteRange deletes a key or a range, in one revision.
func (k kvService) DeleteRange(ctx context.Context, req *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(req); err != nil {
		return nil, err
	}
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: req}}
	result, header, err := k.writeOne(ctx, call{name: "delete_range", keys: 1, bytes: proto.Size(req), request: req}, op)
	if err != nil {
		return nil, err
	}
	response := result.GetResponseDeleteRange()
	response.Header = header
	return response, nil
}

func (k kvService) writeOne(ctx context.Context, c call, op *pb.RequestOp) (*pb.ResponseOp, *pb.ResponseHeader, error) {
	ctx, sp, done, err := k.admit(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	req := &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	command := core.Command{Kind: core.Transact, Txn: txnOf(req)}
	response, revision, err := sp.writeTxn(ctx, req, &command)
	if err != nil {
		return nil, nil, err
	}
	return response.Responses[0], k.header(sp, revision), nil
}

// Compact moves the floor. It does not wait even if the request is "physical", because the records stay for the grace
// period, which is longer than clients wait. No new read can see them.
func (k kvService) Compact(ctx context.Context, req *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	ctx, sp, done, err := k.admit(ctx, call{name: "compact", keys: 1, bytes: proto.Size(req), request: req})
	if err != nil {
		return nil, err
	}
	defer done()
	out, err := sp.send(ctx, &core.Command{Kind: core.Compact, Revision: req.Revision})
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: k.header(sp, out.Revision)}, nil
}
