package transact

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// fetch is what a read asks of one shard.
type fetch struct {
	route  *routes.Route
	keys   [][]byte
	ops    [][]byte // nil if no key has an op; otherwise one element for each key
	values bool     // the value of at least one key is needed
	first  *kvpb.FetchResponse
	step   *Step // the latest request to the shard
}

// item is a key, together with the op that is run on the key, if any. A fetch returns a separate record for each
// item.
type item struct{ key, op string }

// position locates an item in the fetches.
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

// knownVersion returns the shard's version at the first fetch. With that version, the store can answer the second
// fetch with "unchanged". The result is zero if a record has an expiry, because that record can vanish without a
// write.
func (f *fetch) knownVersion() uint64 {
	if slices.ContainsFunc(f.first.Records, func(got *kvpb.GetResponse) bool { return got.ExpiryMs != 0 }) {
		return 0
	}
	return f.first.Version
}
