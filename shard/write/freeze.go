package write

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// FrozenError refuses a request that has met the freeze with the given ID (X59).
func FrozenError(id uint64, shard ident.ShardID) *kvpb.ErrorDetail {
	d := refused(effect.Frozen, shard)
	d.FreezeId = id
	return d
}

func freezeCommand(r *kvpb.SetFreezeRequest) command.Command {
	c := command.Command{Kind: command.SetFreeze, Key: r.GetKey(), Number: int64(r.GetStep())}
	if r.GetStep() == kvpb.FreezeStep_FREEZE_STEP_BEGIN && len(r.Scope) > 0 {
		c.Number, c.Value = int64(command.BeginScopedFreeze), r.Scope
	}
	return c
}

// FrozenTime returns the time at which a read sees the keys if that is the time of its own freeze, and otherwise zero.
//
// A scan may reach keys that are not frozen, as that of KEYS in the root does. The job drops those, or its commit compares them.
func FrozenTime(r *kvpb.Request, freezes command.Freezes) uint64 {
	f := freezes.ByID(r.FreezeId)
	inside := false
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		inside = f.InNamespace(call.Get.GetKey())
	case *kvpb.Request_FetchNodes:
		inside = f.InNamespace(call.FetchNodes.GetKey())
	case *kvpb.Request_ScanPage:
		inside = f.OverlapsNamespace(call.ScanPage.GetStart(), call.ScanPage.GetEnd())
	case *kvpb.Request_Fetch:
		inside = true
		for _, key := range call.Fetch.GetKeys() {
			inside = inside && f.InNamespace(key)
		}
	}
	if !inside {
		return 0
	}
	return f.SinceMs
}
