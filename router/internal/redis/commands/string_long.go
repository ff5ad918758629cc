package commands

import (
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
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

// putsWhole reports whether a bitmap that stores this many bytes is written as a put, which a shard applies in steps
// (C45), instead of being loaded at once. That pays if it needs a commit in pieces anyway, and has few zeros to send.
func (k *composer) putsWhole(key []byte, length, stored int) (bool, error) {
	if stored <= optimistic.MaxCommitBytes || length > collection.MaxLongString || stored < length-length/8 {
		return false, nil
	}
	return k.usePieces(key)
}

func (k *composer) copyBitmap(from []byte, into *composer, to []byte) error {
	length, err := k.run(from, collection.Op{Code: collection.StrLen})
	if err != nil {
		return err
	}
	stored, err := k.run(from, collection.Op{Code: collection.Footprint})
	if err != nil {
		return err
	}
	switch whole, err := into.putsWhole(to, int(length.Int), int(stored.Int)); {
	case err != nil:
		return err
	case whole:
		return k.copyString(from, into, to)
	}
	return k.copyCollection(collection.Bitmap, from, into, to)
}

func (k *composer) restoreBitmap(key []byte, v rdb.Value) error {
	first, err := collection.ParsePiece(v.Pieces[0])
	if err != nil {
		return err
	}
	end, _ := first.Elements[0].Patch() // A dump begins with the length.
	switch whole, err := k.putsWhole(key, end.At, ArgBytes(v.Pieces)); {
	case err != nil:
		return err
	case !whole:
		return k.loadCollection(key, v)
	}
	if err := k.hold(end.At); err != nil {
		return err
	}
	value := make([]byte, end.At)
	for _, encoded := range v.Pieces {
		piece, err := collection.ParsePiece(encoded)
		if err != nil {
			return err
		}
		for _, e := range piece.Elements {
			page, _ := e.Patch() // rdb.Decode has made it
			copy(value[page.At:], page.Data)
		}
	}
	return k.put(key, value, false)
}
