// Package fitness has the one table that says which conditions keep a replica from leading or from counting as ready,
// and which keep a store from receiving replicas (R72).
//
// A store and the placement driver observe different things, so each derives the conditions that it can see. Both
// then ask this package what the conditions rule out. The package is pure, and holds no state.
package fitness

import "github.com/miruvor/miruvor/proto/pdpb"

// Conditions is a set of things that are wrong with a replica or its store. The values are neither stored nor sent.
type Conditions uint32

// These are the conditions that a replica or its store can have. The table in table.go describes each of them.
const (
	Unresponsive Conditions = 1 << iota
	Unsteady
	DiskHung
	LogFull
	Failed
	DataMissing
	WritesStalled
	NotVoting
	Suspended
	Frozen
	Lagging
	CutOff
	AppliesLate
	DiskSlow
	DiskLow
	SlowerThanOthers
	LogMissing
	ClockSkew
	Backlog
	Stopping
	Declines
	SlowWarning
	HangWarning
)

// Purpose is something that a replica or its store is needed for.
type Purpose uint16

const (
	// Lead means receiving the leadership of a shard.
	Lead Purpose = 1 << iota
	// LeadUrgently means receiving a leadership that cannot stay on its present store.
	LeadUrgently
	// KeepLeading means staying the leader although another replica could lead. It also covers campaigning.
	KeepLeading
	// Host means receiving a new replica.
	Host
	// Split means copying a shard for an automatic split.
	Split
	// Count means that a replica counts as ready, both in the cluster's health and in the majority that must remain
	// when a store stops.
	Count
	// Commit means acknowledging writes at all, however slowly.
	Commit
	// Sync means that a replica syncs new writes soon, so that its leader has reason to wait for that replica (R73).
	Sync
	// Upkeep means proposing background work that reads the data: expiry, reclaiming, trimming and counting.
	Upkeep
	// Heartbeat means sending heartbeats to other stores, so that silence means a broken link.
	Heartbeat
)

// Reason explains one condition.
type Reason struct {
	// Filter is the short label that the placement driver shows when it rules a store out for this condition.
	Filter string
	// Text describes the condition as the rest of a sentence that begins with a store's name, such as "store 3".
	Text string
}

// FromStats returns the conditions that a store reports of itself. The stats may be nil.
func FromStats(stats *pdpb.StoreStats) Conditions {
	c := DiskLow.If(stats.GetDiskLow())
	for _, p := range stats.GetProblems() {
		c |= ofProblem[p.Kind]
	}
	return c
}

// If returns c if its argument is true, and otherwise the empty set.
func (c Conditions) If(holds bool) Conditions {
	if holds {
		return c
	}
	return 0
}

// Has reports whether the two sets have a condition in common.
func (c Conditions) Has(others Conditions) bool { return c&others != 0 }

// Blocks reports whether any condition in c makes a replica or store unfit for purpose p.
func (c Conditions) Blocks(p Purpose) bool { return c != 0 && c.Obstacle(p) != 0 }

// Obstacle returns the first condition in c, in table order, that blocks purpose p. It returns zero if there is none.
func (c Conditions) Obstacle(p Purpose) Conditions {
	for i := range table {
		if r := &table[i]; c.Has(r.condition) && r.blocks&p != 0 {
			return r.condition
		}
	}
	return 0
}

// Reason explains the condition in c that comes first in the table.
func (c Conditions) Reason() Reason {
	for i := range table {
		if c.Has(table[i].condition) {
			return table[i].reason
		}
	}
	return Reason{}
}

// String describes the condition in c that comes first in the table.
func (c Conditions) String() string { return c.Reason().Text }
