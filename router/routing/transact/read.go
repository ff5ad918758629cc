package transact

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// read runs a read-only transaction without a log entry or a lock (X12).
//
// It first fetches the keys from all shards. Once all shards have answered, it fetches the keys again, without their
// values. If no key has changed between its two fetches, all values were current at the moment when the first fetches
// ended. The router then evaluates the transaction on those values.
//
// This also works for ops on a collection, because a change to any element changes the version of the collection's
// key (C6).
type read struct {
	txn     *kvpb.TxnRequest
	items   map[item]position
	fetches []*fetch
	// If a shard's values exceed the size limit of a Fetch request, the request is repeated once with a higher limit.
	// "resized" records that this has happened.
	resized bool
	// "second" is true once the second requests have been sent.
	second bool
	// "unconfirmed" lets each leader answer the first fetch without confirming that it still leads. The values may
	// then be outdated. This is safe, because a second fetch checks the keys' versions with a confirmed leader (X23).
	unconfirmed bool
}

func (t *Txn) beginRead() phase {
	r := newRead(t.call.Request.GetTxn(), t.table)
	t.result.Shards = len(r.fetches)
	// Fall back to reading with locks if the Fetch request for any shard would list too many keys. Even one
	// collection key can cause this, because the request lists it once for each different op.
	if slices.ContainsFunc(r.fetches, func(f *fetch) bool { return len(f.keys) > command.MaxTxnKeys }) {
		t.failedReads = maxReads
		return nil
	}
	// Only a leader that proposes the transaction can check an absence (X63).
	if slices.ContainsFunc(r.txn.Compare, func(c *kvpb.Compare) bool { return c.Absence != 0 }) {
		t.failedReads = maxReads
		return nil
	}
	// Give each shard only a share of the response's size limit. Otherwise the router's memory use would grow with
	// the number of shards.
	share := max(minFetchBytes, command.MaxTxnReturned/len(r.fetches))
	r.unconfirmed = r.needsSecondRound() && t.failedReads == 0
	for _, f := range r.fetches {
		f.send(t, &kvpb.FetchRequest{Keys: f.keys, Ops: f.ops, OmitValues: !f.values, MaxBytes: uint32(share), Unconfirmed: r.unconfirmed})
	}
	return r
}

// needsSecondRound reports whether it is already certain that the keys must be fetched twice. If the result is false,
// the first responses decide whether a second fetch is needed.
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
	// If the shard was replaced, for example by a split, the transaction will read again with the new routes.
	if !s.moved {
		r.fail(t, s.err)
	}
}

// fail ends the transaction with the given error, with one exception. If the shards have answered without confirming
// their leadership, TOO_LARGE may refer to outdated values. In that case the read is retried (X23).
func (r *read) fail(t *Txn, why *kvpb.ErrorDetail) {
	if r.unconfirmed && why.Reason == kvpb.Reason_REASON_TOO_LARGE {
		t.failedReads++
		return
	}
	t.fail(why)
}

// handleFirstRound runs once every shard has answered the first fetch. It returns true if the read has ended,
// successfully or not. It returns false if it has sent further requests, either to get large values or to check that
// no key has changed.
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

// lacksHead reports whether the transaction asks for a collection's head, the raw record under the collection's key.
// A Fetch request cannot return heads. The transaction must then run through the Raft log, like one that writes.
func (r *read) lacksHead() bool {
	lacks := func(op *kvpb.TxnOp) bool {
		get := op.GetGet()
		return get.WithHead && returnsValue(get) && isCollection(r.record(get.Key, get.Op))
	}
	return slices.ContainsFunc(r.txn.ThenOps, lacks) || slices.ContainsFunc(r.txn.ElseOps, lacks)
}

// resize is called if a shard has omitted values because they exceed a Fetch request's size limit. It repeats each
// affected Fetch with a higher limit, and returns true.
//
// It returns false if the values are too large even for that. The transaction then fails, or runs again with locks. A
// run with locks may succeed, because the shards then return only the values that the result needs.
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

// isOfOneMoment reports whether reading each shard once has already given a consistent result. If not, the keys must
// be read a second time to check that none has changed.
func (r *read) isOfOneMoment(validate bool) bool {
	if r.needsSecondRound() {
		return false
	}
	if f := r.fetches[0]; len(r.fetches) == 1 && (len(f.keys) == 1 || slices.Max(f.first.Stamps) <= f.first.Version) {
		return true
	}
	if r.failedComparison() != nil {
		// If a comparison has failed and there are no "else" operations, the result depends on that one key alone. It
		// then does not matter whether the other keys were read at the same moment.
		return len(r.txn.ElseOps) == 0
	}
	return validate && len(r.txn.ThenOps) == 0 &&
		!slices.ContainsFunc(r.txn.Compare, func(c *kvpb.Compare) bool { return c.Condition.GetVersion() == 0 })
}

// A read without locks fetches its keys twice. hasChanged reports whether any key of this shard may have changed
// between the two fetches.
//
// A key that is absent both times may have been created and deleted in between. To detect that, the store returns a
// stamp for each key: a shard version since which the key has not been written.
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
		if is.Found != was.Found || is.Version != was.Version || (!was.Found && second.Stamps[i] > f.first.Version) {
			return true
		}
	}
	return false
}

// answer evaluates the read-only transaction on the fetched records, and sets the client's result.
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
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: write.NoValue(record.Type)}}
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
	return redislimit.Reply.Detail(
		"the transaction would return more than %d MiB of values: read fewer keys at once", command.MaxTxnReturned>>20)
}
