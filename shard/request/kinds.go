// Package request describes each kind of kvpb.Request in one table, which routers and stores share. The table gives a
// request's name, routing key, limits and response size, and says whether it writes. The package has no state.
//
// To add a kind:
//
//  1. Add its messages to the oneofs of Request and Response in proto/kvpb/kv.proto.
//  2. Add a Kind, its cases in KindOf and kindOfResponse, and its row in kinds.go.
//  3. Define the rights that it needs in router/internal/tenant/guard/rights.go.
//  4. Map it to a log command in write.CommandOf, or serve it in kvnode/store/reader.go.
//
// Tests fail if one of steps 1 to 3 is missing. A new write of a single key needs no new kind; the package "write"
// explains how to add one.
package request

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Kind is what a request asks for.
type Kind uint8

const (
	// Unknown is a request whose operation is missing, or unknown to this build. Routers and stores refuse it.
	Unknown Kind = iota
	// Get reads one key, or runs a read-only op on the collection in that key.
	Get
	// Write is any write of one key, such as a put or a delete. The package "write" handles the individual
	// operations.
	Write
	// BatchWrite is a list of writes. A router splits it by shard.
	BatchWrite
	// Txn is a transaction as in etcd: it checks comparisons, and then runs its "then" or its "else" operations. All
	// its keys must have the same hash.
	Txn
	// ScanPage reads the next records of one shard, for a scan.
	ScanPage
	// DeletePage removes the next keys of one shard, for a range deletion.
	DeletePage
	// FeedPage reads the next changes of one shard, for watches.
	FeedPage
	// LargeTxn is a transaction on any keys of one shard, whereas the keys of a Txn must share one hash. LargeTxn
	// also has higher size limits (X16).
	LargeTxn
	// TxnPrepare is the first step of a transaction over several shards. It locks the transaction's keys in one
	// shard, and stores the operations that this shard is to run later (X3).
	TxnPrepare
	// TxnDecide is the commit point of a transaction over several shards. It goes to the one shard that records
	// whether the transaction commits, which is called the transaction's home (X4).
	TxnDecide
	// TxnFinish executes or drops the part of a transaction that TxnPrepare has stored in one shard (X5).
	TxnFinish
	// TxnAbort aborts a transaction over several shards, unless it is already decided, and returns the decision. It
	// goes to the shard that records whether the transaction commits (X7).
	TxnAbort
	// TxnForget deletes stored commit decisions. A decision is no longer needed once every shard of its transaction
	// has finished (X8).
	TxnForget
	// Fetch reads several keys of one shard. It also returns versions, with which a later commit can check that the
	// keys have not changed (X12).
	Fetch
	// OpenTxns lists the prepared transactions and the stored commit decisions of one shard.
	OpenTxns
	// CutStep is one shard's step in making, keeping or releasing a cut.
	CutStep
	// PinPage is like ScanPage, but reads from a pin: one shard's part of a consistent snapshot of the cluster.
	PinPage
	// PinGet is like Get, but reads from a pin.
	PinGet
	// FetchNodes reads nodes of the tree in which a large collection is stored. With these nodes, a router can run an
	// op locally instead of on the store (C14).
	FetchNodes
	// Wait is a long poll: the store answers it when the given key has changed (C19).
	Wait
	// SetMode sets or reads whether one shard is writable, read-only or part of a standby cluster (B12).
	SetMode
	// SetGate sets or reads the gate of one prefix in one shard (G1).
	SetGate
	// Counters returns how many keys and bytes the given namespaces have in one shard (R54).
	Counters
	// Evict removes keys from a namespace that is used as a cache, and reports the namespace's size. It acts on one
	// shard (R58).
	Evict
	// SetFreeze stops or resumes expiry and eviction for one namespace in one shard (X59).
	SetFreeze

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
	case *kvpb.Request_SetFreeze:
		return SetFreeze
	case *kvpb.Request_SetGate:
		return SetGate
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
	case *kvpb.Response_SetFreeze:
		return SetFreeze
	case *kvpb.Response_SetGate:
		return SetGate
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

// row describes how one Kind of request is handled. Most fields are explained at the exported function of the same
// name, such as Key for the field "key". The function fields have no defaults, so the author of a new kind must
// choose each one.
type row struct {
	name string
	// public is true if clients may send this kind of request. The other kinds are internal steps, such as one page
	// of a scan, which routers send to stores. A client that sent a step directly would bypass the router's checks of
	// the whole call.
	public bool
	isRead bool
	// These two flags concern transactions over several shards:
	//   - "resolves": the request completes an open transaction, and so is exempt from the limits on requests in
	//     flight.
	//   - "needsSync": a store must not answer before the request is durable.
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
	Write: { // This row has no name, because each write is named after its operation, such as "put".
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
		check: checkLargeTxn, key: largeTxnKey, writes: largeTxnWrites, onlyDeletes: largeTxnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: largeTxnMatches, valueBytes: txnValueBytes, omitValues: omitTxnValues,
	},
	// The response to a TxnPrepare can contain values. If they exceed the router's memory budget, failRead turns the
	// response into an error, and the router aborts the transaction.
	TxnPrepare: {
		name: "txn_prepare", needsSync: true,
		check: noCheck, key: noKey, writes: always, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: alwaysMatches, valueBytes: prepareValueBytes, omitValues: failRead,
	},
	TxnDecide: {
		name: "txn_decide", needsSync: true,
		check: noCheck, key: noKey, writes: always, onlyDeletes: txnOnlyDeletes, stale: neverStale, parts: txnParts,
		matches: alwaysMatches, valueBytes: decisionValueBytes, omitValues: omitDecisionValues,
	},
	// TxnFinish may write data, but is marked onlyDeletes so that even an almost full store accepts it. The store has
	// already accepted that data with the TxnPrepare.
	TxnFinish: {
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
	// SetMode, SetGate and SetFreeze change the shard, but their "writes" is false. Each is safe to apply twice, so it needs no
	// protection against retries.
	SetMode: {
		name:  "set_mode",
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	SetGate: {
		name:  "set_gate",
		check: noCheck, key: noKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	SetFreeze: {
		name:  "set_freeze",
		check: noCheck, key: freezeKey, writes: never, onlyDeletes: always, stale: neverStale, parts: noParts,
		matches: alwaysMatches, valueBytes: noValues, omitValues: omitNothing,
	},
	// This kind counts as a read, because the request itself does not go into the Raft log. The leader proposes the
	// deletions as separate commands.
	Evict: {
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
