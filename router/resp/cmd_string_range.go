package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func planStrLen(p *planner, args [][]byte) reply {
	p.head(args[1])
	return replyLength
}

var replyLength = onString(func(w *writer, responses []*kvpb.Response) {
	w.int(int64(responses[0].GetGet().GetLength()))
})

// onString is onSuccess for a read without the value, which a store allows on a key of any type.
func onString(r reply) reply {
	return onSuccess(func(w *writer, responses []*kvpb.Response) {
		if responses[0].GetGet().GetType() != kvpb.ValueType_VALUE_TYPE_STRING {
			w.fail(errWrongType)
			return
		}
		r(w, responses)
	})
}

func planAppend(p *planner, args [][]byte) reply {
	p.write(&write.Write{Op: shardcmd.Append, Key: args[1], Value: args[2]})
	return replyNewLength
}

// replyNewLength writes the length of a value after a write.
var replyNewLength = onReason(kvpb.Reason_REASON_TOO_LARGE, errStringTooBig, replyNumber)

func planSetRange(p *planner, args [][]byte) reply {
	offset, ok := parseInt(args[2])
	switch {
	case !ok:
		return fails(errNotInteger)
	case offset < 0:
		return fails(errOffset)
	case len(args[3]) == 0:
		return planStrLen(p, args) // nothing is set, so nothing is too long
	case offset+int64(len(args[3])) > maxValueBytes || offset > maxValueBytes:
		return fails(errStringTooBig)
	}
	p.write(&write.Write{Op: shardcmd.SetRange, Key: args[1], Number: offset, Value: args[3]})
	return replyNewLength
}

func planGetRange(p *planner, args [][]byte) reply {
	start, ok1 := parseInt(args[2])
	end, ok2 := parseInt(args[3])
	if !ok1 || !ok2 {
		return fails(errNotInteger)
	}
	p.get(args[1])
	return onSuccess(func(w *writer, responses []*kvpb.Response) {
		w.bulk(part(responses[0].GetGet().GetValue(), start, end))
	})
}

// part returns the bytes between two offsets, both inclusive. Negative offsets count from the end.
func part(value []byte, start, end int64) []byte {
	n := int64(len(value))
	if start < 0 && end < 0 && start > end {
		return nil
	}
	start = fromStart(start, n)
	end = min(fromStart(end, n), n-1)
	if start > end || n == 0 {
		return nil
	}
	return value[start : end+1]
}

func fromStart(place, n int64) int64 {
	if place < 0 {
		place += n
	}
	return max(0, place)
}
