package transact

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// fetch holds the keys that a read-only transaction needs from one shard, and the state of the requests for them.
type fetch struct {
	route *routes.Route
	keys  [][]byte
	// ops[i] is the encoded collection op to run on keys[i], if any. The whole slice is nil if no key has an op.
	ops    [][]byte
	values bool // the value of at least one key is needed
	first  *kvpb.FetchResponse
	step   *Step // the latest request to the shard
}

// item is a key, together with the op that is run on the key, if any. A fetch returns a separate record for each
// item.
type item struct{ key, op string }

// position says where to find a key's record: in which shard's request, and at which index.
type position struct {
	fetch *fetch
	index int
}

func (f *fetch) add(key, op []byte) position {
	if len(op) > 0 && f.ops == nil {
		f.ops = make([][]byte, len(f.keys), len(f.keys)+1)
	}
	if f.ops != nil {
		f.ops = append(f.ops, op)
	}
	f.keys = append(f.keys, key)
	return position{f, len(f.keys) - 1}
}

func (f *fetch) send(t *Txn, r *kvpb.FetchRequest) {
	request := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: r}}
	f.step = t.send(&Step{Request: request, Pin: parts.PinOf(f.route), Deadline: t.call.Deadline, FailFast: t.call.FailFast})
}

func (f *fetch) lacksValues() bool {
	return f.values && slices.ContainsFunc(f.first.Records, func(got *kvpb.GetResponse) bool { return got.Length > uint64(len(got.Value)) })
}

// A read without locks fetches its keys a second time, to check that none has changed. knownVersion returns the
// shard's version at the first fetch, to be sent with the second. If the shard still has that version, the store
// simply answers "unchanged".
//
// A record with an expiry can vanish without a write. If there is such a record, knownVersion returns zero, which
// disables the shortcut.
func (f *fetch) knownVersion() uint64 {
	if slices.ContainsFunc(f.first.Records, func(got *kvpb.GetResponse) bool { return got.ExpiryMs != 0 }) {
		return 0
	}
	return f.first.Version
}
