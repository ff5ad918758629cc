package request

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// SampleKey returns one of a request's keys or bounds, which shows the namespace that it works for. The result is empty if
// the request has neither, as a step that ends a transaction.
func SampleKey(r *kvpb.Request) []byte {
	if key := Key(r); len(key) > 0 {
		return key
	}
	switch call := r.Call.(type) {
	case *kvpb.Request_BatchWrite:
		if writes := call.BatchWrite.GetWrites(); len(writes) > 0 {
			return write.Of(writes[0]).Key
		}
	case *kvpb.Request_Fetch:
		if keys := call.Fetch.GetKeys(); len(keys) > 0 {
			return keys[0]
		}
	case *kvpb.Request_ScanPage:
		return call.ScanPage.GetStart()
	case *kvpb.Request_DeletePage:
		return call.DeletePage.GetStart()
	case *kvpb.Request_PinPage:
		return call.PinPage.GetPage().GetStart()
	case *kvpb.Request_PinGet:
		return call.PinGet.GetGet().GetKey()
	}
	if txn := TxnOf(r); txn != nil {
		return sampleKeyOfTxn(txn)
	}
	return nil
}

func sampleKeyOfTxn(txn *kvpb.TxnRequest) []byte {
	for key := range write.TxnKeys(txn) {
		return key
	}
	for r := range write.Ranges(txn) {
		start, _ := write.Bounds(r)
		return start
	}
	return nil
}
