// Package request defines each kind of kvpb.Request once, for routers and stores: its name, its
// routing key, whether it writes, its limits and the size of its response. It has no state.
//
// To add a kind:
//
//  1. Add its messages to the oneofs of Request and Response in proto/kvpb/kv.proto.
//  2. Add a Kind, its cases in KindOf and kindOfResponse, and its row in kinds.go.
//  3. Give it rights in router/internal/tenant/guard/rights.go.
//  4. Map it to a log command in write.CommandOf, or serve it in kvnode/store/reader.go.
//
// Tests fail until the first three agree. An operation on one key is not a new kind: see package
// write.
package request

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Kind is what a request asks for.
type Kind uint8

const (
	// Unknown has no operation that this build knows. Routers and stores refuse it.
	Unknown Kind = iota
	// Get reads one key, or runs an op that only reads its collection.
	Get
	// Write is any operation on one key; package write tells them apart.
	Write
	// BatchWrite is a list of writes. A router splits it by shard.
	BatchWrite
	// Txn runs one of two branches on keys of one hash.
	Txn
	// ScanPage reads the next records of one shard, for a scan.
	ScanPage
	// DeletePage removes the next keys of one shard, for a range deletion.
	DeletePage
	// FeedPage reads the next changes of one shard, for watches.
	FeedPage
	// LargeTxn is a Txn on any keys of one shard, with higher limits on its size (X16).
	LargeTxn
	// TxnPrepare locks and stores one shard's part of a transaction (X3).
	TxnPrepare
	// TxnDecide commits a transaction in the shard that decides it, called its home (X4).
	TxnDecide
	// TxnFinish executes or drops the part of a transaction that TxnPrepare has stored in one shard (X5).
	TxnFinish
	// TxnAbort asks a transaction's deciding shard for its decision, and aborts the transaction if there is none
	// (X7).
	TxnAbort
	// TxnForget deletes the commit decisions of transactions that all their shards have finished (X8).
	TxnForget
	// Fetch reads keys of one shard, together with versions that show later whether they have changed (X12).
	Fetch
	// OpenTxns lists the prepared transactions and the stored commit decisions of one shard.
	OpenTxns
	// CutStep is one shard's step in making, keeping or releasing a cut: a consistent snapshot of the cluster.
	CutStep
	// PinPage is like ScanPage, but reads the shard as it was at a cut, which is a consistent snapshot of the
	// cluster.
	PinPage
	// PinGet is like Get, but reads from a consistent snapshot of the cluster.
	PinGet
	// FetchNodes reads nodes of a collection, for a router that runs an op (C14).
	FetchNodes
	// Wait is answered when a key has changed (C19).
	Wait
	// SetMode sets or reads the mode of one shard (B12).
	SetMode
	// Counters reads the keys and bytes that one shard holds of some namespaces (R54).
	Counters
	// Evict reports the size of a namespace in one shard, and removes keys of a cache (R58).
	Evict

	// NumKinds is the length of a table with one row for each Kind.
	NumKinds
)

// KindOf returns the kind of a request.
func KindOf(r *kvpb.Request) Kind {
	switch r.Call.(type) {
	case *kvpb.Request_Get:
		return Get
	case *kvpb.Request_Put, *kvpb.Request_Delete, *kvpb.Request_Increment, *kvpb.Request_IncrementFloat,
		*kvpb.Request_Append, *kvpb.Request_SetRange, *kvpb.Request_Expire:
		return Write
	case *kvpb.Request_Generic:
		if write.Of(r).Op != 0 {
			return Write
		}
	case *kvpb.Request_BatchWrite:
		return BatchWrite
	case *kvpb.Request_Txn:
		return Txn
	case *kvpb.Request_ScanPage:
		return ScanPage
	case *kvpb.Request_DeletePage:
		return DeletePage
	case *kvpb.Request_FeedPage:
		return FeedPage
	case *kvpb.Request_CutStep:
		return CutStep
	case *kvpb.Request_PinPage:
		return PinPage
	case *kvpb.Request_PinGet:
		return PinGet
	case *kvpb.Request_FetchNodes:
		return FetchNodes
	case *kvpb.Request_Wait:
		return Wait
	case *kvpb.Request_Evict:
		return Evict
	case *kvpb.Request_SetMode:
		return SetMode
	case *kvpb.Request_LargeTxn:
		return LargeTxn
	case *kvpb.Request_TxnPrepare:
		return TxnPrepare
	case *kvpb.Request_TxnDecide:
		return TxnDecide
	case *kvpb.Request_TxnFinish:
		return TxnFinish
	case *kvpb.Request_TxnAbort:
		return TxnAbort
	case *kvpb.Request_TxnForget:
		return TxnForget
	case *kvpb.Request_Fetch:
		return Fetch
	case *kvpb.Request_Counters:
		return Counters
	case *kvpb.Request_OpenTxns:
		return OpenTxns
	}
	return Unknown
}

// kindOfResponse returns the kind of request that a response answers, and Unknown for an error.
func kindOfResponse(r *kvpb.Response) Kind {
	switch r.Answer.(type) {
	case *kvpb.Response_Get:
		return Get
	case *kvpb.Response_Put, *kvpb.Response_Delete, *kvpb.Response_Increment, *kvpb.Response_IncrementFloat,
		*kvpb.Response_Append, *kvpb.Response_SetRange, *kvpb.Response_Expire, *kvpb.Response_Generic:
		return Write
	case *kvpb.Response_BatchWrite:
		return BatchWrite
	case *kvpb.Response_Txn:
		return Txn
	case *kvpb.Response_ScanPage:
		return ScanPage
	case *kvpb.Response_DeletePage:
		return DeletePage
	case *kvpb.Response_FeedPage:
		return FeedPage
	case *kvpb.Response_CutStep:
		return CutStep
	case *kvpb.Response_PinPage:
		return PinPage
	case *kvpb.Response_PinGet:
		return PinGet
	case *kvpb.Response_FetchNodes:
		return FetchNodes
	case *kvpb.Response_Wait:
		return Wait
	case *kvpb.Response_Evict:
		return Evict
	case *kvpb.Response_SetMode:
		return SetMode
	case *kvpb.Response_LargeTxn:
		return LargeTxn
	case *kvpb.Response_TxnPrepare:
		return TxnPrepare
	case *kvpb.Response_TxnDecide:
		return TxnDecide
	case *kvpb.Response_TxnFinish:
		return TxnFinish
	case *kvpb.Response_TxnAbort:
		return TxnAbort
	case *kvpb.Response_TxnForget:
		return TxnForget
	case *kvpb.Response_Fetch:
		return Fetch
	case *kvpb.Response_Counters:
		return Counters
	case *kvpb.Response_OpenTxns:
		return OpenTxns
	}
	return Unknown
}

// row defines one Kind. Each field is documented at the exported function of the same name in request.go. Every row
// sets every function field, so a new kind inherits no behaviour by omission.
type row struct {
	name string
	// public says that clients may send this kind. The other kinds are steps of larger calls, and pass only between
	// routers and stores. A client that sent such a step would bypass the checks of the larger call.
	public bool
	isRead bool
	// resolves and needsSync are the results of the functions Resolves and NeedsSync in txn_columns.go.
	resolves, needsSync bool

	check       func(*kvpb.Request) *kvpb.ErrorDetail
	key         func(*kvpb.Request) []byte
	writes      func(*kvpb.Request) bool
	onlyDeletes func(*kvpb.Request) bool
	stale       func(*kvpb.Request) *kvpb.Stale
	parts       func(*kvpb.Request) (all, run int)

	matches    func(*kvpb.Request, *kvpb.Response) bool
	valueBytes func(*kvpb.Response) int
	omitValues func(r *kvpb.Response, why func() *kvpb.ErrorDetail)
}

var kinds = [NumKinds]row{
	Unknown: {
		check: noCheck, key: noKey, writes: always, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: neverMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	Get: {
		name: "get", public: true, isRead: true,
		check: checkGet, key: getKey, writes: never, onlyDeletes: never, stale: getStale, parts: noParts,
		matches: alwaysMatches, valueBytes: getValueBytes, omitValues: failRead,
	},
	Write: { // has no name here, because Name uses the name of the write's operation
		public: true,
		check:  checkWrite, key: writeKey, writes: always, onlyDeletes: writeOnlyDeletes, stale: neverStale, parts: noParts,
		matches: writeMatches, valueBytes: writeValueBytes, omitValues: omitPrevious,
	},
	BatchWrite: {
		name: "batch_write", public: true,
		check: checkBatch, key: noKey, writes: always, onlyDeletes: batchOnlyDeletes, stale: neverStale, parts: batchParts,
		matches: batchMatches, valueBytes: batchValueBytes, omitValues: omitBatchValues,
	},
	Txn: {
		name: "txn", public: true,
		check: checkTxn, key: txnKey, writes: txnWrites, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: txnMatches, valueBytes: txnValueBytes, omitValues: omitTxnValues,
	},
	ScanPage: {
		name: "scan_page", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: pageStale, parts: noParts,
		matches: alwaysMatches, valueBytes: pageValueBytes, omitValues: failRead,
	},
	DeletePage: {
		name:  "delete_page",
		check: noCheck, key: noKey, writes: always, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	FeedPage: {
		name: "feed_page", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: feedValueBytes, omitValues: failRead,
	},
	CutStep: {
		name: "cut_step", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	PinPage: {
		name: "pin_page", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: pinValueBytes, omitValues: failRead,
	},
	PinGet: {
		name: "pin_get", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: pinGetValueBytes, omitValues: failRead,
	},
	FetchNodes: {
		name: "fetch_nodes", isRead: true,
		check: noCheck, key: fetchNodesKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: nodesValueBytes, omitValues: failRead,
	},
	Wait: {
		name: "wait", isRead: true,
		check: noCheck, key: waitKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	LargeTxn: {
		name:  "large_txn",
		check: checkLargeTxn, key: largeTxnKey, writes: txnWrites, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: largeTxnMatches, valueBytes: txnValueBytes, omitValues: omitTxnValues,
	},
	TxnPrepare: { // if the response's values are dropped, the router aborts
		name: "txn_prepare", needsSync: true,
		check: noCheck, key: noKey, writes: always, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: alwaysMatches, valueBytes: prepareValueBytes, omitValues: failRead,
	},
	TxnDecide: {
		name: "txn_decide", needsSync: true,
		check: noCheck, key: noKey, writes: always, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: alwaysMatches, valueBytes: decisionValueBytes, omitValues: omitDecisionValues,
	},
	TxnFinish: { // the data that it writes was already admitted with the TxnPrepare
		name: "txn_finish", resolves: true, needsSync: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	TxnAbort: {
		name: "txn_abort", resolves: true, needsSync: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: decisionValueBytes, omitValues: omitDecisionValues,
	},
	TxnForget: {
		name: "txn_forget", resolves: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	SetMode: { // a repetition changes nothing
		name:  "set_mode",
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	Evict: { // the request holds no log command: the leader builds the commands itself
		name: "evict", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	Fetch: {
		name: "fetch", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: fetchParts,
		matches: fetchMatches, valueBytes: fetchValueBytes, omitValues: failRead,
	},
	Counters: {
		name: "counters", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: countersMatch, valueBytes: noValues, omitValues: omitNothing,
	},
	OpenTxns: {
		name: "open_txns", isRead: true,
		check: noCheck, key: noKey, writes: never, onlyDeletes: never, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
}
