package plainkeys

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Keyspace translates between the plain keys and the full keys. It is immutable.
//
// A nil Keyspace changes no key. It is used for a client that has selected no namespace or database.
type Keyspace struct {
	prefix []byte
	// hidesReserved hides the keys that start with a reserved prefix, such as "__db:". Those keys belong to other
	// databases. Only database 0 of the root namespace needs this: it has no prefix of its own, so its clients could
	// otherwise reach every key.
	hidesReserved bool
}

// New returns a Keyspace that adds and removes the key prefix of the given database.
//
// prefixesReserved says whether the cluster sets aside prefixes such as "__db:" for databases and namespaces. If it
// does not, all keys belong to database 0 of the root namespace, whatever their prefix.
func New(k keyspace.Keyspace, prefixesReserved bool) *Keyspace {
	return &Keyspace{prefix: k.Prefix(), hidesReserved: prefixesReserved && k == keyspace.Keyspace{}}
}

// Confirmation returns the database's key prefix in the form that the router reports to clients, in the gRPC header
// PrefixHeader. The prefix is quoted, so that the header has a value even if the prefix is empty.
func (k *Keyspace) Confirmation() string { return strconv.Quote(string(k.prefix)) }

// OtherLayout returns the same database in the other layout of its namespace.
func (k *Keyspace) OtherLayout() *Keyspace {
	return &Keyspace{prefix: keyspace.InOtherLayout(k.prefix), hidesReserved: k.hidesReserved}
}

// FullKey adds the database's prefix to a key. An empty key stays empty, so that request validation still refuses it.
func (k *Keyspace) FullKey(plain []byte) ([]byte, *kvpb.ErrorDetail) {
	switch {
	case k == nil:
		return plain, nil
	case k.hides(plain):
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the key %.64q begins with a prefix of other databases and namespaces: select its database and give its plain name", plain)
	}
	return k.prefixed(plain), nil
}

// FullKeys returns the keys with the database's prefix added to each. It does not change its argument.
func (k *Keyspace) FullKeys(plain [][]byte) (full [][]byte, d *kvpb.ErrorDetail) {
	if k == nil {
		return plain, nil
	}
	full = make([][]byte, len(plain))
	for i, key := range plain {
		if full[i], d = k.FullKey(key); d != nil {
			return nil, d
		}
	}
	return full, nil
}

// PlainKey removes the database's prefix from a stored key. The result shares the argument's memory.
func (k *Keyspace) PlainKey(full []byte) []byte {
	if k == nil {
		return full
	}
	return bytes.TrimPrefix(full, k.prefix)
}

func (k *Keyspace) hides(full []byte) bool { return k.hidesReserved && keyspace.Reserved(full) }

func (k *Keyspace) prefixed(plain []byte) []byte {
	if len(plain) == 0 || len(k.prefix) == 0 {
		return plain
	}
	return slices.Concat(k.prefix, plain)
}

// AddToRequest adds the database's prefix to each key of a client's request. It is safe to call before the request
// has been validated.
func (k *Keyspace) AddToRequest(r *kvpb.Request) *kvpb.ErrorDetail {
	if k == nil {
		return nil
	}
	d := cmp.Or(k.add(keyOfGet(r.GetGet())), k.add(keyOfWrite(r)))
	for _, w := range r.GetBatchWrite().GetWrites() {
		d = cmp.Or(d, k.add(keyOfWrite(w)))
	}
	txn := r.GetTxn()
	for _, compare := range txn.GetCompare() {
		d = cmp.Or(d, k.add(&compare.Key))
		for _, record := range compare.GetRange().GetRecords() {
			d = cmp.Or(d, k.add(&record.Key))
		}
	}
	if slices.ContainsFunc(txn.GetCompare(), func(c *kvpb.Compare) bool { return c.GetRange() != nil }) {
		txn.Compare = k.fullRanges(txn.Compare)
	}
	for _, branch := range [...][]*kvpb.TxnOp{txn.GetThenOps(), txn.GetElseOps()} {
		for _, op := range branch {
			d = cmp.Or(d, k.add(keyOfGet(op.GetGet())), k.add(keyOfWrite(op.GetWrite())))
		}
	}
	return d
}

func (k *Keyspace) add(key *[]byte) (d *kvpb.ErrorDetail) {
	if key != nil {
		*key, d = k.FullKey(*key)
	}
	return d
}

func keyOfGet(get *kvpb.GetRequest) *[]byte {
	if get == nil {
		return nil
	}
	return &get.Key
}

// writeRequest is a kvpb.Request or a kvpb.Write.
type writeRequest interface {
	GetPut() *kvpb.PutRequest
	GetDelete() *kvpb.DeleteRequest
	GetIncrement() *kvpb.IncrementRequest
	GetIncrementFloat() *kvpb.IncrementFloatRequest
	GetAppend() *kvpb.AppendRequest
	GetSetRange() *kvpb.SetRangeRequest
	GetExpire() *kvpb.ExpireRequest
	GetGeneric() *kvpb.GenericWrite
}

func keyOfWrite(w writeRequest) *[]byte {
	switch {
	case w.GetPut() != nil:
		return &w.GetPut().Key
	case w.GetDelete() != nil:
		return &w.GetDelete().Key
	case w.GetIncrement() != nil:
		return &w.GetIncrement().Key
	case w.GetIncrementFloat() != nil:
		return &w.GetIncrementFloat().Key
	case w.GetAppend() != nil:
		return &w.GetAppend().Key
	case w.GetSetRange() != nil:
		return &w.GetSetRange().Key
	case w.GetExpire() != nil:
		return &w.GetExpire().Key
	case w.GetGeneric() != nil:
		return &w.GetGeneric().Key
	}
	return nil
}

// RemoveFromResponse removes the database's prefix from each key of a response. The response may be nil.
func (k *Keyspace) RemoveFromResponse(r *kvpb.Response) {
	if k == nil {
		return
	}
	k.removeFromPrevious(r)
	for _, answer := range r.GetBatchWrite().GetAnswers() {
		k.removeFromPrevious(answer)
	}
	for _, answer := range r.GetTxn().GetAnswers() {
		k.removeFromPrevious(answer.GetWrite())
	}
}

// writeResponse is a kvpb.Response or a kvpb.WriteAnswer.
type writeResponse interface {
	GetPut() *kvpb.PutResponse
	GetDelete() *kvpb.DeleteResponse
	GetIncrement() *kvpb.IncrementResponse
	GetIncrementFloat() *kvpb.IncrementFloatResponse
	GetAppend() *kvpb.AppendResponse
	GetSetRange() *kvpb.SetRangeResponse
	GetExpire() *kvpb.ExpireResponse
	GetGeneric() *kvpb.GenericResult
}

func (k *Keyspace) removeFromPrevious(w writeResponse) {
	previous := cmp.Or(
		w.GetPut().GetPrevious(), w.GetDelete().GetPrevious(), w.GetIncrement().GetPrevious(), w.GetIncrementFloat().GetPrevious(),
		w.GetAppend().GetPrevious(), w.GetSetRange().GetPrevious(), w.GetExpire().GetPrevious(), w.GetGeneric().GetPrevious(),
	)
	if previous != nil {
		previous.Key = k.PlainKey(previous.Key)
	}
}

// FullWatch returns a copy of a watch request, with the database's prefix added to its keys. Database 0 of the root
// namespace has no prefix, so its watched range can include keys of other databases. The caller must filter those
// keys out (see Divide).
func (k *Keyspace) FullWatch(r *kvpb.WatchRequest) (full *kvpb.WatchRequest, d *kvpb.ErrorDetail) {
	if k == nil {
		return r, nil
	}
	full = &kvpb.WatchRequest{ResumeToken: r.ResumeToken, WithState: r.WithState, KeysOnly: r.KeysOnly, WholeCommits: r.WholeCommits}
	full.Key, d = k.FullKey(r.Key)
	if len(r.Key) == 0 || len(r.Prefix)+len(r.Start)+len(r.End) > 0 {
		full.Prefix, full.Start, full.End = k.fullBounds(r.Prefix, r.Start, r.End)
	}
	return full, d
}

// PlainChanges removes the database's prefix from the keys of a watch's change events. It overwrites the slice with
// modified copies of the events. The originals must stay intact, because all watches of a key share them.
func (k *Keyspace) PlainChanges(changes []*kvpb.Change) []*kvpb.Change {
	if k == nil || len(k.prefix) == 0 {
		return changes
	}
	for i, c := range changes {
		changes[i] = &kvpb.Change{
			Kind: c.Kind, Key: k.PlainKey(c.Key), Value: c.Value, Version: c.Version, ExpiryMs: c.ExpiryMs,
			ValueOmitted: c.ValueOmitted, Cause: c.Cause, ExpiryGiven: c.ExpiryGiven, Type: c.Type, Event: c.Event, EndsCommit: c.EndsCommit,
		}
	}
	return changes
}
