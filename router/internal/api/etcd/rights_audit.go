package etcd

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// auditDeletions records the deletions of ranges by which a Txn has removed keys. A Txn that has failed has no response, and
// may have run either branch.
func auditDeletions(ctx context.Context, req *pb.TxnRequest, response *pb.TxnResponse, failure error) {
	for branch, ops := range [...][]*pb.RequestOp{req.GetSuccess(), req.GetFailure()} {
		if response != nil && response.Succeeded != (branch == 0) {
			continue
		}
		for i, op := range ops {
			var result *pb.ResponseOp
			if response != nil {
				result = response.Responses[i]
			}
			if nested := op.GetRequestTxn(); nested != nil {
				auditDeletions(ctx, nested, result.GetResponseTxn(), failure)
			} else if r := op.GetRequestDeleteRange(); len(r.GetRangeEnd()) > 0 {
				auditDeletion(guard.From(ctx), r, result.GetResponseDeleteRange().GetDeleted(), failure)
			}
		}
	}
}

func auditDeletion(caller *guard.Caller, r *pb.DeleteRangeRequest, deleted int64, failure error) {
	if deleted == 0 && failure == nil {
		return
	}
	namespace, _ := caller.Namespace()
	target := fmt.Sprintf("%v in the etcd %s", spanOf(r.Key, r.RangeEnd), namespace.Name)
	if failure == nil {
		target += ": " + plural.Of(deleted, "key")
	}
	caller.Audit("delete_range", &guard.Effect{Target: target, Err: failure})
}
