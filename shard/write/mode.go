package write

import (
	"math"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// CheckSetMode validates a request to make shards writable, read-only or part of a standby cluster.
func CheckSetMode(r *kvpb.SetModeRequest) *kvpb.ErrorDetail {
	c := modeCommand(r)
	return Refusal(c.Validate())
}

func modeCommand(r *kvpb.SetModeRequest) command.Command {
	c := command.Command{Kind: command.SetMode, Number: int64(r.GetVersionFloor())}
	if m := r.GetMode(); m != nil {
		kind := command.ModeKind(min(uint32(m.Kind), math.MaxUint8))
		c.Value = command.Mode{Kind: kind, Epoch: m.Epoch, Note: string(m.Note)}.AppendTo(nil)
	}
	return c
}

func modeResponse(out *effect.Outcome) *kvpb.Response {
	m, err := command.ParseMode([]byte(out.Reply))
	if err != nil {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_FAULT, "%v", err))
	}
	mode := &kvpb.Mode{Kind: kvpb.ModeKind(m.Kind), Epoch: m.Epoch, Note: []byte(m.Note)}
	return &kvpb.Response{Answer: &kvpb.Response_SetMode{SetMode: mode}}
}
