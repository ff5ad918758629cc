package write

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// ValueLimitAdvice ends the refusal of a value that is too large for gRPC and HTTP.
const ValueLimitAdvice = " over gRPC or HTTP: split it, or use the Redis protocol, which takes 64 MiB"

// Check refuses a write that is incomplete or exceeds a limit. The limits are
// those of Command.Validate, which stores run too.
func (w *Write) Check() *kvpb.ErrorDetail {
	if w.Op == 0 {
		return invalid("it has no operation that this router knows")
	}
	var c command.Command
	w.fill(&c)
	switch err := c.Validate(); {
	case w.Op == command.Put && len(w.Value) > command.MaxValue && redislimit.Of(err) == redislimit.Value:
		return Refusal(fmt.Errorf("%w%s", err, ValueLimitAdvice))
	case err != nil:
		return Refusal(err)
	case w.Op == command.Expire && w.Expiry.GetIs() == nil:
		return invalid("the expiry is missing: give ttl_ms, at_ms or never")
	case w.Expiry != nil && !c.Expiry.Timed() && !w.Expiry.GetKeep() && !w.Expiry.GetNever():
		return invalid("the expiry is empty: give ttl_ms from 1, at_ms, keep=true or never=true, or leave it out")
	case w.Condition != nil && isEmpty(w.Condition):
		return invalid("the condition is empty: give absent=true, present=true, a version or a value, or leave it out")
	case w.Op == command.Collection:
		return checkOp(w.Value)
	}
	return nil
}

// isEmpty reports whether a condition tests nothing. An example is a condition whose field Absent is set to false.
func isEmpty(c *kvpb.Condition) bool {
	switch c.GetIs().(type) {
	case *kvpb.Condition_Version, *kvpb.Condition_Value:
		return false
	}
	return !c.GetAbsent() && !c.GetPresent()
}

// CheckBatch checks a batch as a whole, before it is split by shard.
func CheckBatch(r *kvpb.BatchWriteRequest) *kvpb.ErrorDetail {
	if err := command.CheckBatch(len(r.GetWrites()), r.SizeVT()); err != nil {
		return Refusal(err)
	}
	var offsets int64
	for i, item := range r.Writes {
		w := Of(item)
		if d := w.checkNested(); d != nil {
			d.Message = fmt.Sprintf("write %d of the batch: %s", i, d.Message)
			return d
		}
		offsets += w.Op.Offset(w.Number)
	}
	if offsets > command.MaxOutput {
		return redislimit.Request.Detail("the offsets of the batch add up to %d bytes, at most %d are allowed", offsets, command.MaxOutput)
	}
	return nil
}

// Refusal converts a validation error from package command into an error for clients. It returns nil for nil.
func Refusal(err error) *kvpb.ErrorDetail {
	if err == nil {
		return nil
	}
	if limit := redislimit.Of(err); limit != "" {
		return limit.Detail("%v", err)
	}
	return invalid(err.Error())
}

func invalid(text string) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", text)
}
