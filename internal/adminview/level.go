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

// features has each level above the first. docs/internals/levels.md has the details.
var features = []Features{
	{2, "SETBIT"},
	{3, "transactions within one {tag}; users and roles"},
	{4, "splits of shards"},
	{5, "watches, keyspace events and client-side caching"},
	{6, "transactions and scripts over any keys"},
	{7, "hashes, lists, sets, sorted sets and streams"},
	{8, "databases and namespaces; continuous backups and standbys; the expiry of hash fields"},
	{9, "caches that evict; the verification of replicas; changes of the durability"},
	{10, "the Redis mode cluster; switching read leases; the deletion of leftover data"},
	{11, "miructl cluster reset-time"},
	{12, "fields and members above 64 KiB; replies and writes of scripts above 8 MiB; long searches in lists"},
	{13, "spreading a namespace; restoring one in place"},
	{14, "ranges in transactions; whole commits in watches; bitmaps above 4 MiB; Redis functions"},
	{15, "etcd's API; Redis strings of 64 MiB; backups, standbys and watches notice a return to volume snapshots; scripts end while their keys expire"},
	{16, "FLUSHDB and FLUSHALL of more than 16,384 keys"},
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
