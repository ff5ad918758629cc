package commands

import (
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// A long string has more than MaxValueBytes, so no plain request moves it (C44). A command with such an argument is
// planned as a job. Any other command is planned as usual, and runs again if a store refuses it for a long string.

// errTooLongToRead takes the place of a store's error, which is worded for gRPC and HTTP.
var errTooLongToRead = redislimit.Value.Errorf("ERR the string is too long to be read whole: the limit is %d bytes; "+
	"read it in parts with GETRANGE", collection.MaxLongString)

func (p *Planner) admitValue(value []byte) {
	switch {
	case len(value) > collection.MaxLongString:
		p.exceed(wire.ErrValueTooLarge)
	case len(value) > MaxValueBytes:
		p.NeedsJob = true
	}
}

// WriteNeedsString reports whether a write that a store refuses for a long string can succeed in a job.
func WriteNeedsString(w write.Write) bool {
	_, compares := w.Condition.GetIs().(*kvpb.Condition_Value)
	return w.ReturnPrevious || compares || w.Op == shardcmd.Append
}

// MetLongString reports whether the request has had no effect because its string is long, or would become long.
func MetLongString(request *kvpb.Request, response *kvpb.Response) bool {
	if got := response.GetGet(); got != nil {
		return got.Type == kvpb.ValueType_VALUE_TYPE_BITMAP && got.IsReply && collection.CodeOf(request.GetGet().GetOp()) == collection.GetRange &&
			redislimit.Of(collection.Reply(got.Value).Err()) == redislimit.Reply
	}
	if txn := request.GetTxn(); txn != nil { // that of IFNE has one answer; an EXEC has its own fallback
		answers := response.GetTxn().GetAnswers()
		return len(txn.ElseOps) == 1 && len(answers) == 1 && isBitmapRefusal(answers[0].GetError())
	}
	d := response.GetError()
	if d.GetKind() != kvpb.Kind_KIND_REFUSED || limitOf(d) != redislimit.Value {
		return false
	}
	return request.GetGet() != nil || WriteNeedsString(write.Of(request))
}

func isBitmapRefusal(d *kvpb.ErrorDetail) bool {
	return d.GetWrongType() && d.Reason == kvpb.Reason_REASON_TOO_LARGE
}

// onNumber returns a Reply that fails with Redis's text if the key holds a long string, which is no number.
func onNumber(text string, r Reply) Reply {
	err := errors.New(text)
	return func(w *wire.Writer, responses []*kvpb.Response) {
		if isBitmapRefusal(responses[0].GetError()) {
			w.Refuse(err)
			return
		}
		r(w, responses)
	}
}
