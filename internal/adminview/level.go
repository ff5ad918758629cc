package adminview

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Level is the cluster's feature level, and what prevents raising it.
type Level struct {
	Level level.Level `json:"level"`
	// Newest is the highest level that either the leading placement driver or this program supports.
	Newest       level.Level `json:"newest_level"`
	CanRollBack  bool        `json:"can_roll_back"`
	Blockers     []string    `json:"blockers"`
	RaiseInS     uint32      `json:"raise_in_seconds"`
	ShardsBehind uint32      `json:"shards_behind"`
}

// LevelOf returns the feature level in a status.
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

// OldDriver returns the message for a leading placement driver that is too old for the next level.
func OldDriver(status *pdpb.ClusterStatusResponse) string {
	return fmt.Sprintf("placement driver %s supports only level %d: upgrade it", status.PdLeader, level.Of(status.GetLevel().GetNewestLevel()))
}
