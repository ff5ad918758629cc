package router

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/reserved"
	"github.com/miruvor/miruvor/shard/write"
)

// checkReserved refuses a client's request with a reserved key.
func checkReserved(r *kvpb.Request) (d *kvpb.ErrorDetail) {
	switch call := r.Call.(type) {
	case *kvpb.Request_Put:
		return checkReservedKey(call.Put.GetKey())
	case *kvpb.Request_BatchWrite:
		for _, w := range call.BatchWrite.GetWrites() {
			d = first(d, checkReservedKey(write.Of(w).Key))
		}
		return d
	case *kvpb.Request_Txn:
		return checkReservedInTxn(call.Txn)
	}
	return checkReservedKey(keyOf(r))
}

func checkReservedInTxn(r *kvpb.TxnRequest) (d *kvpb.ErrorDetail) {
	for key := range write.TxnKeys(r) {
		d = first(d, checkReservedKey(key))
	}
	return d
}

func checkReservedKey(key []byte) *kvpb.ErrorDetail {
	if reserved.Is(key) {
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", reserved.Refusal)
	}
	return nil
}

var internalCtx = guard.Trusted(context.Background())

// StartInternal also serves while the router drains, so that running scripts can commit.
func (s redisStore) StartInternal(r *kvpb.Request, respond func(*kvpb.Response)) {
	if d := checkLimits(r); d != nil {
		respond(refusal(d))
		return
	}
	s.control.start(internalCtx, r, time.Now().Add(s.config.DefaultTimeout), respond)
}

// DeleteInternal removes the keys with a prefix from the shard of its tag. The router must have routes.
func (s redisStore) DeleteInternal(prefix []byte) error {
	sweep := deletion{
		server: s.server, ctx: internalCtx, request: &kvpb.DeleteRangeRequest{Prefix: prefix},
		report: func(*kvpb.DeleteRangeResponse) error { return nil },
	}
	return sweep.shard(s.control.cache.Table().Find(prefix), prefix, kvpb.PrefixEnd(prefix))
}
