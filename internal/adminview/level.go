package adminview

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/input"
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
	// RaiseIsOff says that only an administrator raises the level. It is known only while nothing blocks the raise.
	RaiseIsOff bool `json:"raise_is_off"`
	// Waiting lists what the levels above the cluster's add.
	Waiting []Features `json:"waiting"`
}

// Features is what one feature level gives to users.
type Features struct {
	Level level.Level `json:"level"`
	Adds  string      `json:"adds"`
}

// features has each level above the floor. docs/internals/levels.md has the details.
var features = []Features{
	{level.Flushes, "FLUSHDB and FLUSHALL of more than 16,384 keys"},
	{level.MajoritySync, "no loss of acknowledged writes when the power fails and a disk is lost, with raft.log=memory and wal.sync=always"},
	{level.ColdStarts, "versions and revisions that do not repeat after all machines return to their snapshots"},
	{level.DeletedEntries, "locks and ranges in etcd's API that do not get slower with deleted keys"},
	{level.DividedEtcds, "range deletions, comparisons and revocations in etcd's API that do not stop other tenants"},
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
	// The setting "off" is the longest waiting time that can be given.
	v.RaiseIsOff = l.GetRaiseInMs() > uint64(input.MaxSpan.Milliseconds()/2)
	v.Waiting = slices.DeleteFunc(slices.Clone(features), func(f Features) bool { return f.Level <= v.Level })
	v.CanRollBack = v.Level < v.Newest
	if v.CanRollBack && driver == v.Level {
		v.Blockers = append(v.Blockers, oldDriver(status))
	}
	for _, b := range l.GetBlockers() {
		v.Blockers = append(v.Blockers, b.What+": "+b.Todo)
	}
	return v
}

// oldDriver returns a message that asks the administrator to upgrade the leading placement driver.
func oldDriver(status *pdpb.ClusterStatusResponse) string {
	return fmt.Sprintf("placement driver %s supports only level %d: upgrade it", status.PdLeader, level.Of(status.GetLevel().GetNewestLevel()))
}
