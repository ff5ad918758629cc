package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// Extract computes the reply of a command such as GETBIT from a string. It must not keep the string, which a job may
// change in place afterwards.
type Extract func(value []byte, exists bool) collection.Value

// extract plans a command such as GETBIT or BITCOUNT. The plan reads the whole string, and f then computes the reply
// from it.
func (p *Planner) extract(key []byte, f Extract) Reply {
	p.get(key)
	p.Requests[len(p.Requests)-1].Extract = f
	return onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
		got := responses[0].GetGet()
		if got.GetIsReply() {
			writeNextValue(w, got.Value)
			return
		}
		v := f(got.GetValue(), got.GetFound())
		// If the result is a string, write it directly. writeValue would copy it, and no memory limit would account
		// for the copy.
		if v.Kind == collection.KindBulk {
			w.Bulk(v.Bytes)
			return
		}
		writeValue(w, v)
	})
}

// ReplaceValue calls f on the string in a get's response, and replaces the string with the encoded result. For
// GETBIT, for example, a job then keeps only one bit in memory instead of the whole string. An error response is left
// unchanged.
func (f Extract) ReplaceValue(response *kvpb.Response) {
	if got := response.GetGet(); got != nil {
		got.Value, got.IsReply = encodeValue(f(got.Value, got.Found)), true
	}
}

func errorValue(text string) collection.Value {
	return collection.Value{Kind: collection.KindError, Bytes: []byte(text)}
}
