package store

import (
	"cmp"
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/kvnode/store/refusal"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/request"
)

// txnRead carries the shard's version and transaction locks from the worker to the goroutine that serves a Fetch or
// OpenTxns request. worker.confirm fills it in.
type txnRead struct {
	version uint64 // version is the shard's version before the read. The read sees every write up to this version.
	locks   *fsm.Txns
}

// readAtLeader starts a read that only a leader may serve. Normally Raft first confirms that this replica still
// leads. A read marked as unconfirmed skips that step, because the router will verify the result later (X23).
func (w *worker) readAtLeader(h *replicaHandle, r *Request) {
	if local := w.store.LocalReads; local.wanted.Load() {
		local.leaders.publish(w, h)
	}
	if request.Unconfirmed(r.Call) && h.raft.Leads() && h.locks.Loaded() {
		w.confirm(&r.read)
		return
	}
	h.raft.Read(&r.read)
}

// checkFetch refuses a Fetch that the shard cannot serve.
func (h *replicaHandle) checkFetch(r *Request) *kvpb.ErrorDetail {
	fetch := r.Call.GetFetch()
	switch {
	case fetch == nil:
		return nil
	case len(fetch.Keys) > command.MaxTxnKeys:
		return refusal.AtLimit(redislimit.Request, h.shard, "a read of one moment has %d keys; at most %d", len(fetch.Keys), command.MaxTxnKeys)
	case len(fetch.Ops) != 0 && len(fetch.Ops) != len(fetch.Keys):
		return refused(kvpb.Reason_REASON_INVALID_ARGUMENT, h.shard, "a read of one moment has %d ops for %d keys", len(fetch.Ops), len(fetch.Keys))
	}
	for _, op := range fetch.Ops {
		if d := h.checkOp(op, false); d != nil {
			return d
		}
	}
	for _, key := range fetch.Keys {
		if d := cmp.Or(r.checkKey(key), h.checkHash(key)); d != nil {
			return d
		}
	}
	return nil
}

// serveTxnRead answers a request that reads several keys (Fetch) or lists the open transactions (OpenTxns). It runs
// on a reader goroutine.
func (r *Request) serveTxnRead() {
	var err error
	if list := r.Call.GetOpenTxns(); list != nil {
		r.found = listResponse(r.txnRead.locks.List(r.shard(), r.at.leader, list))
	} else {
		r.found, err = r.fetch(r.Call.GetFetch())
	}
	r.finishRead(err)
}

func listResponse(list *kvpb.OpenTxnsResponse) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_OpenTxns{OpenTxns: list}}
}

// fetch reads keys and their stamps. A stamp is the version of the key's last write or removal (X12). Writes may be
// applied between the reads of two keys. So the response includes the shard's version from before the reads: a higher
// stamp tells the router that the key has changed meanwhile.
func (r *Request) fetch(ask *kvpb.FetchRequest) (*kvpb.Response, error) {
	// One allocation for the response and its parts.
	var a struct {
		response kvpb.Response
		oneof    kvpb.Response_Fetch
		fetch    kvpb.FetchResponse
	}
	a.oneof.Fetch, a.response.Answer = &a.fetch, &a.oneof
	response := &a.fetch
	if ask.KnownVersion != 0 && ask.KnownVersion == r.txnRead.locks.LastWrite() {
		response.Unchanged = true
		return &a.response, nil
	}
	if !r.reserveReply(len(ask.Keys) * recordOverhead) {
		return nil, errReplyBudgetFull
	}
	response.Absences = r.txnRead.locks.Absences.Watch(ask.Keys, ask.WatchAbsences)
	f := fetcher{request: r, omitValues: ask.OmitValues, room: bound(ask.MaxBytes, command.MaxTxnReturned)}
	f.records = make([]kvpb.GetResponse, len(ask.Keys))
	f.stamps = make([]uint64, len(ask.Keys))
	for first := 0; first < len(ask.Keys) && f.err == nil; {
		first += f.readNext(ask, first)
	}
	for _, i := range f.chunked {
		if f.err == nil {
			f.err = f.addChunked(i, ask.Keys[i])
		}
	}
	if f.err != nil {
		return nil, f.err
	}
	response.Records = make([]*kvpb.GetResponse, len(ask.Keys))
	response.Stamps, response.Version = f.stamps, r.txnRead.version
	for i := range f.records {
		response.Records[i] = &f.records[i]
		// If the key does not exist, report the version at which it was last deleted. This lookup must come after the
		// read of the key. The applier notes a deletion before the key disappears, so in this order no deletion is
		// missed.
		if f.stamps[i] == 0 {
			response.Stamps[i] = r.txnRead.locks.LastRemoval(ask.Keys[i])
		}
	}
	return &a.response, nil
}

type fetcher struct {
	request    *Request
	omitValues bool
	room       int // how many more bytes of values fit into the response

	records []kvpb.GetResponse
	stamps  []uint64 // the version of each key; zero if the key has no record
	work    int      // the total cost of the collection ops so far, roughly the bytes read and returned
	chunked []int    // the keys that must be read again with their chunks
	err     error
}

// readNext reads the next keys of a Fetch: either one key with a collection op, or several keys without ops. It
// returns the number of keys read.
func (f *fetcher) readNext(ask *kvpb.FetchRequest, first int) (n int) {
	hasOp := func(i int) bool { return i < len(ask.Ops) && len(ask.Ops[i]) > 0 }
	if hasOp(first) {
		f.runOp(first, ask.Keys[first], ask.Ops[first])
		return 1
	}
	for n < firstMultiGet && first+n < len(ask.Keys) && !hasOp(first+n) {
		n++
	}
	f.read(first, ask.Keys[first:first+n])
	return n
}

// runOp runs an op on a collection. It stores the op's reply in f.records[i], and the collection's version in
// f.stamps[i].
func (f *fetcher) runOp(i int, key, op []byte) {
	got, work := &f.records[i], 0
	f.err = f.request.readKey(key, func(k *keyReader) (err error) {
		f.stamps[i] = k.record.Version
		f.request.noteExpiry(key, &k.record, f.request.at)
		work, err = f.request.reply(k, op, got)
		return err
	})
	if len(got.Value) > f.room {
		got.Value = nil
	}
	if f.err == nil && !f.request.reserveReply(len(got.Value)) {
		f.err = errReplyBudgetFull
	}
	f.room -= len(got.Value)
	f.work += work
	if f.work > command.MaxOutput {
		f.err = kvpb.Error(redislimit.Work.Detail("the transaction reads more than %d MiB of collections in one shard: split it", command.MaxOutput>>20))
	}
}

// read looks up userKeys in the engine, and adds their values to the response. The keys are a slice of a Fetch
// request's key list, starting at the index "first".
func (f *fetcher) read(first int, userKeys [][]byte) {
	engineKeys := make([][]byte, len(userKeys))
	named := make([]byte, 0, 32*len(userKeys)) // one buffer for all keys
	for i, key := range userKeys {
		begin := len(named)
		named = keys.AppendData(named, key)
		engineKeys[i] = named[begin:]
	}
	err := f.request.read.View.GetMany(engineKeys, func(i int, value []byte, ok bool) {
		if !ok || f.err != nil {
			return
		}
		f.request.countValue(value)
		record, err := keys.ParseRecord(value)
		if err == nil {
			err = f.add(first+i, userKeys[i], &record, nil)
		}
		if errors.Is(err, errNeedsChunks) {
			f.chunked = append(f.chunked, first+i)
		} else {
			f.err = err
		}
	})
	f.err = cmp.Or(f.err, err)
}

func (f *fetcher) add(i int, key []byte, record *keys.Record, chunks collection.Nodes) (err error) {
	f.stamps[i] = record.Version
	f.request.noteExpiry(key, record, f.request.at)
	err = f.request.at.check(key, record)
	if err == nil && !record.Expired(f.request.at.shard) {
		err = f.request.fill(record, chunks, &f.records[i], &kvpb.GetRequest{OmitValue: f.omitValues || record.Len() > f.room})
		f.room -= len(f.records[i].Value)
	}
	return err
}
