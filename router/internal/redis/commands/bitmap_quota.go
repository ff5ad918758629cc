package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// editAtOffset lets a quota of storage judge the edit that has just been planned by what it would store. The op must do
// the same as that edit, whose Reply is r.
//
// A short string stores the zeros before the offset, and a bitmap does not. So if those zeros would exceed the quota, the
// edit runs as a job, which learns the key's type first.
func (p *Planner) editAtOffset(key []byte, op func() collection.Op, r Reply) Reply {
	if p.Refusal != nil || len(p.Requests) != 1 || p.Requests[0].Derive != nil {
		return r
	}
	// A plan without a caller only checks permissions. The real plan follows, and is judged then.
	p.Requests[0].Sparse = p.Caller == nil
	if p.Caller == nil || !p.Caller.LimitsStorage() {
		return r
	}
	plain := p.Requests[0]
	if offset := new(write.Of(plain.Request)).Offset(); offset == 0 || !p.Caller.ExceedsQuotaAlone(offset+plain.Bytes) {
		return r
	}
	p.Requests = p.Requests[:0]
	edit := op()
	return p.compose(nil, [][]byte{key}, func(k *composer) (collection.Value, error) {
		head, err := k.job.Tx().Do(noWrite(plain.Key)) // SETRANGE needs no permission to read
		if err != nil {
			return nullValue, err
		}
		k.sparse = head.GetGet().GetType() == kvpb.ValueType_VALUE_TYPE_BITMAP
		plain.Sparse = k.sparse
		if errText := k.job.Permit(k.name, plain); errText != "" {
			return nullValue, commandError(errText)
		}
		return k.run(key, edit)
	})
}
