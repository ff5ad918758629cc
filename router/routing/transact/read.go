package transact

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// read runs a transaction that cannot write, without a log entry or a lock (X12).
//
// In a first round, it fetches the keys from all shards. Once all shards have answered, a second round fetches the
// keys again, without their values. If no key has changed between its two fetches, all values were current at the
// moment when the first round ended. The router then evaluates the transaction on those values. The reply of an op on
// a collection counts as a value, because the version of the collection's key covers all its elements (C6).
type read struct {
	txn     *kvpb.TxnRequest
	items   map[item]position
	fetches []*fetch
	resized bool // the first round of fetches was repeated with a higher size limit for values
	second  bool // the second round of fetches has been sent
	// unconfirmed says that the records from the first round of fetches may be outdated (X23).
	unconfirmed bool
}

func (t *Txn) beginRead() phase {
	r := newRead(t.call.Request.GetTxn(), t.table)
	t.result.Shards = len(r.fetches)
	// A key is fetched once for each distinct op on it, so many ops on few keys can exceed this limit.
	if slices.ContainsFunc(r.fetches, func(f *fetch) bool { return len(f.keys) > command.MaxTxnKeys }) {
		t.failedReads = maxReads
		return nil
	}
	for _, f := range r.fetches {
		if t.coordinator.isUnavailable(f.route.Shard, t.now) {
			t.unavailable(f.route.Shard)
			return nil
		}
	}
	// The size limit of the response is divided among the shards, so that the router's memory does not grow with
	// their number.
	share := max(minFetchBytes, command.MaxTxnReturned/len(r.fetches))
	r.unconfirmed = r.needsSecondRound() && t.failedReads == 0
	for _, f := range r.fetches {
		f.send(t, &kvpb.FetchRequest{Keys: f.keys, Ops: f.ops, OmitValues: !f.values, MaxBytes: uint32(share), Unconfirmed: r.unconfirmed})
	}
	return r
}

// needsSecondRound reports whether the keys must be fetched a second time, whatever the first fetches return.
func (r *read) needsSecondRound() bool { return len(r.fetches) > 1 && len(r.txn.Compare) == 0 }

func newRead(txn *kvpb.TxnRequest, table *routes.Table) *read {
	r := &read{txn: txn, items: make(map[item]position, len(txn.Compare)+len(txn.ThenOps))}
	byShard := map[*routes.Route]*fetch{}
	add := func(key, op []byte, value bool) {
		at, known := r.items[item{string(key), string(op)}]
		if !known {
			route := table.Find(key)
			if byShard[route] == nil {
				byShard[route] = &fetch{route: route}
				r.fetches = append(r.fetches, byShard[route])
			}
			at = byShard[route].add(key, op)
			r.items[item{string(key), string(op)}] = at
		}
		at.fetch.values = at.fetch.values || value
	}
	for _, c := range txn.Compare {
		_, byValue := c.Condition.GetIs().(*kvpb.Condition_Value)
		add(c.Key, nil, byValue)
	}
	for _, branch := range [...][]*kvpb.TxnOp{txn.ThenOps, txn.ElseOps} {
		for _, op := range branch {
			add(op.GetGet().Key, op.GetGet().Op, returnsValue(op.GetGet()))
		}
	}
	return r
}

func (r *read) advance(t *Txn) bool {
	if i := slices.IndexFunc(r.fetches, func(f *fetch) bool { return f.step.ended && !f.step.succeeded() }); i >= 0 {
		r.handleFailure(t, r.fetches[i].step)
		return true
	}
	switch {
	case slices.ContainsFunc(r.fetches, func(f *fetch) bool { return !f.step.ended }):
		return false
	case !r.second:
		return r.handleFirstRound(t)
	case slices.ContainsFunc(r.fetches, func(f *fetch) bool { return f.hasChanged(t.table) }):
		t.failedReads++
	default:
		r.answer(t)
	}
	return true
}

func (r *read) handleFailure(t *Txn, s *Step) {
	switch {
	case s.moved: // the shard was replaced; the retry uses the new routes
	case t.lacksTransactions(s.err):
		t.coordinator.markUnavailable(s.Pin.Shard, t.now)
		t.unavailable(s.Pin.Shard)
	default:
		r.fail(t, s.err)
	}
}

// fail ends the transaction with an error. But if outdated records may have caused the error, the transaction reads
// again instead (X23).
func (r *read) fail(t *Txn, why *kvpb.ErrorDetail) {
	if r.unconfirmed && why.Reason == kvpb.Reason_REASON_TOO_LARGE {
		t.failedReads++
		return
	}
	t.fail(why)
}

// handleFirstRound acts on the responses to the first fetch from each shard, and reports whether the read is over.
func (r *read) handleFirstRound(t *Txn) bool {
	for _, f := range r.fetches {
		f.first = f.step.response.GetFetch()
	}
	if slices.ContainsFunc(r.fetches, (*fetch).lacksValues) {
		return !r.resize(t)
	}
	if r.lacksHead() {
		t.failedReads = maxReads
		return true
	}
	if r.isOfOneMoment(t.call.Validate) {
		r.answer(t)
		return true
	}
	r.second = true
	for _, f := range r.fetches {
		f.send(t, &kvpb.FetchRequest{Keys: f.keys, OmitValues: true, KnownVersion: f.knownVersion()})
	}
	return false
}

// lacksHead reports whether a get asks for the head of a collection, which is the record under the collection's own
// key. A fetch does not return the head; only a command in the shard's log does.
func (r *read) lacksHead() bool {
	lacks := func(op *kvpb.TxnOp) bool {
		get := op.GetGet()
		return get.WithHead && returnsValue(get) && isCollection(r.record(get.Key, get.Op))
	}
	return slices.ContainsFunc(r.txn.ThenOps, lacks) || slices.ContainsFunc(r.txn.ElseOps, lacks)
}

// resize fetches again from the shards whose values exceeded their share of the response. It returns false if the
// values cannot fit. In that case the transaction fails, or runs with locks. With locks, the shards evaluate the
// transaction themselves, and return only the values that are needed.
func (r *read) resize(t *Txn) bool {
	var total uint64
	for _, f := range r.fetches {
		for _, got := range f.first.Records {
			if f.values {
				total += got.Length
			}
		}
	}
	if len(r.txn.Compare) == 0 && r.returnedBytes(r.txn.ThenOps) > command.MaxTxnReturned {
		r.fail(t, tooLarge())
		return false
	}
	if r.resized || total > command.MaxTxnReturned {
		t.failedReads = maxReads
		return false
	}
	r.resized = true
	for _, f := range r.fetches {
		if f.lacksValues() {
			f.send(t, &kvpb.FetchRequest{Keys: f.keys, Ops: f.ops})
		}
	}
	return true
}

// isOfOneMoment reports whether the first fetches alone give a result that was true at one moment, so that the keys
// need not be fetched again.
func (r *read) isOfOneMoment(validate bool) bool {
	if r.needsSecondRound() {
		return false
	}
	if f := r.fetches[0]; len(r.fetches) == 1 && (len(f.keys) == 1 || slices.Max(f.first.Stamps) <= f.first.Version) {
		return true
	}
	if r.failedComparison() != nil {
		return len(r.txn.ElseOps) == 0 // the transaction takes effect when the key of the failed comparison was read
	}
	return validate && len(r.txn.ThenOps) == 0 &&
		!slices.ContainsFunc(r.txn.Compare, func(c *kvpb.Compare) bool { return c.Condition.GetVersion() == 0 })
}

// hasChanged reports whether any key may have changed between the two fetches. A key that is absent in both may have
// existed in between. The stamp that the store returns for an absent key reveals that.
func (f *fetch) hasChanged(table *routes.Table) bool {
	if route := f.step.Pin.Route(table); route == nil || route.Epoch.Generation != f.route.Epoch.Generation {
		return true
	}
	second := f.step.response.GetFetch()
	if second.Unchanged {
		return false
	}
	for i, was := range f.first.Records {
		is := second.Records[i]
		if is.Found != was.Found || is.Version != was.Version || !was.Found && second.Stamps[i] > f.first.Version {
			return true
		}
	}
	return false
}

// answer evaluates the transaction on the records from the first fetch of each key, and sets the result.
func (r *read) answer(t *Txn) {
	got, branch := &kvpb.TxnResponse{Succeeded: true, Applied: true}, r.txn.ThenOps
	var failedHash partition.Hash
	if failed := r.failedComparison(); failed != nil {
		got.Succeeded = false
		branch = r.txn.ElseOps
		failedHash = partition.Of(failed.Key)
	}
	if r.returnedBytes(branch) > command.MaxTxnReturned {
		t.fail(tooLarge())
		return
	}
	got.Answers = make([]*kvpb.TxnAnswer, len(branch))
	for i, op := range branch {
		got.Answers[i] = r.answerGet(op.GetGet())
	}
	t.answerTxn(got, failedHash)
}

func (r *read) answerGet(get *kvpb.GetRequest) *kvpb.TxnAnswer {
	record := r.record(get.Key, get.Op)
	switch {
	case len(get.Op) > 0:
	case isCollection(record) && !get.OmitValue && !get.WithTypes: // a get that wants a string's value fails on a collection (C23)
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: write.WrongType()}}
	case get.OmitValue && len(record.Value) > 0:
		record = &kvpb.GetResponse{Found: true, Version: record.Version, ExpiryMs: record.ExpiryMs, TtlMs: record.TtlMs, Length: record.Length}
	}
	return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: record}}
}

func returnsValue(get *kvpb.GetRequest) bool { return !get.OmitValue || len(get.Op) > 0 }

func isCollection(record *kvpb.GetResponse) bool {
	return record.Type != kvpb.ValueType_VALUE_TYPE_STRING
}

func (r *read) record(key, op []byte) *kvpb.GetResponse {
	at := r.items[item{string(key), string(op)}]
	return at.fetch.first.Records[at.index]
}

func (r *read) returnedBytes(gets []*kvpb.TxnOp) (n uint64) {
	for _, op := range gets {
		if get := op.GetGet(); returnsValue(get) {
			n += r.record(get.Key, get.Op).Length
		}
	}
	return n
}

// failedComparison returns the first comparison that does not hold, or nil.
func (r *read) failedComparison() *kvpb.Compare {
	for _, c := range r.txn.Compare {
		if !holds(c.Condition, r.record(c.Key, nil)) {
			return c
		}
	}
	return nil
}

func holds(c *kvpb.Condition, record *kvpb.GetResponse) bool {
	switch is := c.GetIs().(type) {
	case *kvpb.Condition_Absent:
		return !record.Found
	case *kvpb.Condition_Present:
		return record.Found
	case *kvpb.Condition_Version:
		return record.Found && record.Version == is.Version
	case *kvpb.Condition_Value:
		return record.Found && !isCollection(record) && bytes.Equal(record.Value, is.Value)
	}
	return false // a valid transaction has no other kind of condition
}

func tooLarge() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE,
		"the transaction would return more than %d MiB of values: read fewer keys at once", command.MaxTxnReturned>>20)
}
