package adminview

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Level is the cluster's feature level, and what prevents raising it.
type Level struct {
	Level level.Level `json:"level"`
	// Newest is the higher of two feature levels: this program's newest level, and the leading placement driver's
	// newest level.
	Newest       level.Level `json:"newest_level"`
	CanRollBack  bool        `json:"can_roll_back"`
	Blockers     []string    `json:"blockers"`
	RaiseInS     uint32      `json:"raise_in_seconds"`
	ShardsBehind uint32      `json:"shards_behind"`
}

// LevelOf extracts the cluster's feature level, and what prevents raising it, from the placement driver's status
// response.
func LevelOf(status *pdpb.ClusterStatusResponse) Level {
	l := status.GetLevel()
	driver := level.Of(l.GetNewestLevel())
	v := Level{
		Level: level.Of(l.GetLevel()), Newest: max(driver, level.Newest), Blockers: []string{},
		RaiseInS: uint32(l.GetRaiseInMs() / 1000), ShardsBehind: l.GetShardsBehind(),
	}
	v.CanRollBack = v.Level < v.Newest
	if v.CanRollBack && driver == v.Level {
		v.Blockers = append(v.Blockers, OldDriver(status))
	}
	for _, b := range l.GetBlockers() {
		v.Blockers = append(v.Blockers, b.What+": "+b.Todo)
	}
	return v
}

// OldDriver returns a message that asks the administrator to upgrade the leading placement driver. Use it if that
// driver's old release keeps the cluster's feature level from rising.
func OldDriver(status *pdpb.ClusterStatusResponse) string {
	return fmt.Sprintf("placement driver %s supports only level %d: upgrade it", status.PdLeader, level.Of(status.GetLevel().GetNewestLevel()))
}
