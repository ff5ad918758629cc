package write

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// FrozenError refuses a read that has met the freeze of another request (X59).
func FrozenError(shard ident.ShardID) *kvpb.ErrorDetail { return refused(effect.Frozen, shard) }

// FrozenTime returns the time at which a read sees the keys if that is the time of its own freeze, and otherwise zero.
//
// A scan may reach into other namespaces, as that of KEYS in the root does. The job drops those keys or reads them again.
func FrozenTime(r *kvpb.Request, freezes command.Freezes) uint64 {
	f := freezes.ByID(r.FreezeId)
	inside := false
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		inside = f.Covers(call.Get.GetKey())
	case *kvpb.Request_FetchNodes:
		inside = f.Covers(call.FetchNodes.GetKey())
	case *kvpb.Request_ScanPage:
		inside = f.Overlaps(call.ScanPage.GetStart(), call.ScanPage.GetEnd())
	case *kvpb.Request_Fetch:
		inside = true
		for _, key := range call.Fetch.GetKeys() {
			inside = inside && f.Covers(key)
		}
	}
	if !inside {
		return 0
	}
	return f.SinceMs
}
