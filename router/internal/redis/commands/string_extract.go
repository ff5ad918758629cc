package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// Extract computes the reply of a command such as GETBIT from a string. It must not keep the string, which a job may
// change in place afterwards.
type Extract func(value []byte, exists bool) collection.Value

// extract plans a command that reads a string, and returns only a part or a property of it.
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
		// Write the string directly. writeValue would make a copy that counts towards no memory limit.
		if v.Kind == collection.KindBulk {
			w.Bulk(v.Bytes)
			return
		}
		writeValue(w, v)
	})
}

// ReplaceValue computes the command's reply from the string in the response to a get, and stores the encoded reply in
// place of that string. It leaves an error response unchanged.
func (f Extract) ReplaceValue(response *kvpb.Response) {
	if got := response.GetGet(); got != nil {
		got.Value, got.IsReply = encodeValue(f(got.Value, got.Found)), true
	}
}

func errorValue(text string) collection.Value {
	return collection.Value{Kind: collection.KindError, Bytes: []byte(text)}
}
