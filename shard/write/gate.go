package write

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// CheckSetGate validates a request to set a gate.
func CheckSetGate(r *kvpb.SetGateRequest) *kvpb.ErrorDetail {
	c := gateCommand(r)
	return Refusal(c.Validate())
}

func gateCommand(r *kvpb.SetGateRequest) command.Command {
	m := r.GetGate()
	g := command.Gate{
		Prefix: string(m.GetPrefix()), Kind: command.GateKind(min(uint32(m.GetKind()), math.MaxUint8)), Epoch: m.GetEpoch(), NamespaceID: m.GetNamespaceId(),
	}
	return command.Command{Kind: command.SetGate, Number: int64(r.GetVersionFloor()), Value: []byte(g.Encode())}
}

func gateResponse(out *effect.Outcome) *kvpb.Response {
	set := &kvpb.SetGateResponse{Accepted: out.Applied, Gate: GateMessage(command.Gates(out.Reply).First()), TimeMs: out.Time, Version: out.Version}
	return &kvpb.Response{Answer: &kvpb.Response_SetGate{SetGate: set}}
}

// GateMessage converts a gate for the wire.
func GateMessage(g command.Gate) *kvpb.Gate {
	return &kvpb.Gate{Prefix: []byte(g.Prefix), Kind: kvpb.GateKind(g.Kind), Epoch: g.Epoch, NamespaceId: g.NamespaceID}
}

// GateError refuses a request that has met a gate. It names the gate, so that the router can judge it (G8).
func GateError(g command.Gate, shard ident.ShardID) *kvpb.ErrorDetail {
	d := refused(effect.Gated, shard)
	d.Gate = GateMessage(g)
	return d
}
