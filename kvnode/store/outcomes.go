package store

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
)

// maxPreviousBytes bounds the values of former records in the answer to one
// batch; beyond it they are left out.
const maxPreviousBytes = 8 << 20

// answerOf says what came of a command.
func answerOf(r *Request, c *command.Command, out *shard.Outcome) *kvpb.Response {
	switch {
	case out.Refusal == shard.Forgotten, out.Refusal == shard.Crowded, out.Refusal == shard.AboveLevel:
	case c.Kind == command.Batch:
		return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: batchAnswer(r, c, out)}}
	case c.Kind == command.DeleteRange:
		return &kvpb.Response{Answer: &kvpb.Response_DeletePage{DeletePage: &kvpb.DeletePageResponse{
			Deleted: uint32(out.Number), Next: out.Text,
		}}}
	}
	if d := refusal(r, out.Refusal); d != nil {
		return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}
	}
	was := previous(c.Key, out.Previous)
	switch c.Kind {
	case command.Put:
		return &kvpb.Response{Answer: &kvpb.Response_Put{Put: putAnswer(out, was)}}
	case command.Delete:
		return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: deleteAnswer(out, was)}}
	case command.Increment:
		return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: incrementAnswer(out, was)}}
	case command.IncrementFloat:
		return &kvpb.Response{Answer: &kvpb.Response_IncrementFloat{IncrementFloat: incrementFloatAnswer(out, was)}}
	case command.Append:
		return &kvpb.Response{Answer: &kvpb.Response_Append{Append: appendAnswer(out, was)}}
	case command.SetRange:
		return &kvpb.Response{Answer: &kvpb.Response_SetRange{SetRange: setRangeAnswer(out, was)}}
	}
	return &kvpb.Response{Answer: &kvpb.Response_Expire{Expire: expireAnswer(out, was)}}
}

func batchAnswer(r *Request, c *command.Command, out *shard.Outcome) *kvpb.BatchWriteResponse {
	b := &kvpb.BatchWriteResponse{Applied: out.Applied, Answers: make([]*kvpb.WriteAnswer, len(c.Writes))}
	room := maxPreviousBytes
	for i := range c.Writes {
		one := &out.Writes[i]
		was := previous(c.Writes[i].Key, one.Previous)
		if room -= len(was.GetValue()); room < 0 && was != nil {
			was.Value, was.ValueOmitted = nil, true
		}
		b.Answers[i] = writeAnswer(r, c.Writes[i].Kind, one, was)
	}
	return b
}

func writeAnswer(r *Request, kind command.Kind, out *shard.Outcome, was *kvpb.Record) *kvpb.WriteAnswer {
	if d := refusal(r, out.Refusal); d != nil {
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}}
	}
	switch kind {
	case command.Put:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: putAnswer(out, was)}}
	case command.Delete:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Delete{Delete: deleteAnswer(out, was)}}
	case command.Increment:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Increment{Increment: incrementAnswer(out, was)}}
	case command.IncrementFloat:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_IncrementFloat{IncrementFloat: incrementFloatAnswer(out, was)}}
	case command.Append:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Append{Append: appendAnswer(out, was)}}
	case command.SetRange:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_SetRange{SetRange: setRangeAnswer(out, was)}}
	}
	return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Expire{Expire: expireAnswer(out, was)}}
}

func putAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.PutResponse {
	return &kvpb.PutResponse{Applied: out.Applied, Version: out.Version, ExpiryMs: out.Expiry, Previous: was}
}

func deleteAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.DeleteResponse {
	return &kvpb.DeleteResponse{Applied: out.Applied, Existed: out.Existed, Previous: was}
}

func incrementAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.IncrementResponse {
	return &kvpb.IncrementResponse{
		Applied: out.Applied, Value: out.Number, Version: out.Version, ExpiryMs: out.Expiry, Previous: was,
	}
}

func incrementFloatAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.IncrementFloatResponse {
	return &kvpb.IncrementFloatResponse{
		Applied: out.Applied, Value: string(out.Text), Version: out.Version, ExpiryMs: out.Expiry, Previous: was,
	}
}

func appendAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.AppendResponse {
	return &kvpb.AppendResponse{
		Applied: out.Applied, Length: uint64(out.Number), Version: out.Version, ExpiryMs: out.Expiry, Previous: was,
	}
}

func setRangeAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.SetRangeResponse {
	return &kvpb.SetRangeResponse{
		Applied: out.Applied, Length: uint64(out.Number), Version: out.Version, ExpiryMs: out.Expiry, Previous: was,
	}
}

func expireAnswer(out *shard.Outcome, was *kvpb.Record) *kvpb.ExpireResponse {
	return &kvpb.ExpireResponse{
		Applied: out.Applied, Existed: out.Existed, Version: out.Version, ExpiryMs: out.Expiry, Previous: was,
	}
}

func previous(key []byte, r *shard.Record) *kvpb.Record {
	if r == nil {
		return nil
	}
	return &kvpb.Record{Key: key, Value: r.Value, Version: r.Version, ExpiryMs: r.Expiry}
}

// refusal says why a write could not be done.
func refusal(r *Request, why shard.Refusal) *kvpb.ErrorDetail {
	switch why {
	case 0:
		return nil
	case shard.NotInteger:
		return refused(kvpb.Reason_REASON_NOT_AN_INTEGER, r.shard(), "the value is not a decimal integer of 64 bits")
	case shard.NotNumber:
		return refused(kvpb.Reason_REASON_NOT_A_NUMBER, r.shard(), "the value, or what shall be added to it, is not a decimal number")
	case shard.Overflow:
		return refused(kvpb.Reason_REASON_OVERFLOW, r.shard(), "the sum would leave the range of its kind of number")
	case shard.Forgotten:
		d := kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED,
			"shard %v does not know any more what came of the first attempt; it did not apply this one", r.shard())
		d.Shard, d.NowMs = uint64(r.shard()), r.hosted.time.Load()
		return d
	case shard.TooMuch:
		return refused(kvpb.Reason_REASON_TOO_LARGE, r.shard(), "the values that the batch makes would exceed %d bytes", command.MaxMade)
	case shard.AboveLevel:
		return aboveLevel(r.hosted, r.proposal.Command.Level())
	case shard.Crowded:
		return refused(kvpb.Reason_REASON_BUSY, r.shard(), "those who wrote at the same time made values of %d MiB: send it again", command.MaxMade>>20)
	}
	return refused(kvpb.Reason_REASON_TOO_LARGE, r.shard(), "the value would exceed %d bytes", command.MaxValue)
}
