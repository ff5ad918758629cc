package request

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The table in kinds.go lists the functions that handle each kind of request. This file defines those that deal with
// collections.

// A read of a collection, such as HGET, is sent as a get request that carries an op. Metrics and logs show such a
// request under opReadName.
const opReadName = "collection_read"

// hasInternals reports whether a get, write, batch or Txn contains anything that only routers may send:
//   - An encoded op, or a read of a collection's raw record. Clients must not depend on these encodings, which can
//     change with the feature level (C23).
//   - An unconfirmed read, which the leader serves without asking its followers (X23).
//   - The command of an etcd, for which only etcd's API checks permissions.
func hasInternals(r *kvpb.Request) bool {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		return isInternalGet(call.Get)
	case *kvpb.Request_Generic:
		return isInternalWrite(call.Generic)
	case *kvpb.Request_BatchWrite:
		return slices.ContainsFunc(call.BatchWrite.GetWrites(), func(w *kvpb.Write) bool { return isInternalWrite(w.GetGeneric()) })
	case *kvpb.Request_Txn:
		return slices.ContainsFunc(call.Txn.GetThenOps(), isInternalTxnOp) || slices.ContainsFunc(call.Txn.GetElseOps(), isInternalTxnOp)
	}
	return false
}

func isInternalGet(get *kvpb.GetRequest) bool {
	return len(get.GetOp()) > 0 || get.GetWithHead() || get.GetWithChunks() || get.GetUnconfirmed()
}

func isOp(w *kvpb.GenericWrite) bool { return w.GetOp() == uint32(command.Collection) }

func isEtcd(w *kvpb.GenericWrite) bool { return w.GetOp() == uint32(command.Etcd) }

func isInternalWrite(w *kvpb.GenericWrite) bool { return isOp(w) || isEtcd(w) }

func isInternalTxnOp(op *kvpb.TxnOp) bool {
	return isInternalGet(op.GetGet()) || isInternalWrite(op.GetWrite().GetGeneric())
}

// addsNoData reports whether a write is a deletion, an op that cannot make a collection grow (C24), or an etcd's command
// without puts and grants.
func addsNoData(w write.Call) bool {
	switch generic := w.GetGeneric(); {
	case isOp(generic):
		return !collection.CodeOf(generic.Value).Grows()
	case isEtcd(generic):
		return generic.Number <= 0
	}
	return w.GetDelete() != nil
}

func deletesOrExpires(call write.Call) bool {
	w := write.Of(call)
	return addsNoData(call) || w.Op == command.Expire || w.Growth() == write.AddsMetadata
}

// The functions for requests of the kind FetchNodes.

func fetchNodesKey(r *kvpb.Request) []byte { return r.GetFetchNodes().GetKey() }
func nodesValueBytes(r *kvpb.Response) int { return r.GetFetchNodes().SizeVT() }

// The functions for requests of the kind Wait.

func waitKey(r *kvpb.Request) []byte { return r.GetWait().GetKey() }

// The functions for requests of the kind PinGet.

func pinGetValueBytes(r *kvpb.Response) int { return len(r.GetPinGet().GetValue()) }
