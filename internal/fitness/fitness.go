// Package fitness decides what a replica or store may still do when it has a problem, such as a slow disk. The
// problems are called conditions. One table says which conditions keep a replica from leading or from counting as
// ready, and which keep a store from receiving replicas (R72).
//
// A store and the placement driver observe different things, so each derives the conditions that it can see. Both
// then ask this package what the conditions rule out. The package is pure, and holds no state.
package fitness

import "github.com/miruvor/miruvor/proto/pdpb"

// Conditions is a bit set of the problems of a replica or its store. The bits may be renumbered, because they are
// neither stored nor sent.
type Conditions uint32

// These are the problems that a replica or its store can have. table.go describes each of them.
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

// Purpose is a duty of a replica or its store, such as leading a shard. Conditions.Blocks reports whether a problem
// rules a duty out.
type Purpose uint16

const (
	// Lead is the duty of becoming a shard's leader.
	Lead Purpose = 1 << iota
	// LeadUrgently is the duty of replacing a leader that cannot go on leading. It tolerates more problems than Lead
	// does.
	LeadUrgently
	// KeepLeading is the duty of remaining the leader. A replica that is unfit for it should hand the leadership
	// over, if another replica can take it. It should also avoid starting a Raft election.
	KeepLeading
	// Host is a store's duty of receiving a new replica.
	Host
	// Split is a store's duty of copying a shard's data for an automatic split.
	Split
	// Count is the duty of being one of a shard's ready replicas. The number of ready replicas determines the
	// cluster's health. It also tells whether a store can stop without leaving a shard short of a majority.
	Count
	// Commit is the duty of acknowledging writes, even if slowly, so that they can commit.
	Commit
	// Sync is the duty of syncing new writes to disk promptly. A leader does not rely on the syncs of a replica that
	// is unfit for this duty (R73).
	Sync
	// Upkeep is the duty of starting background maintenance, which reads the replica's data. Maintenance removes
	// expired keys, frees deleted collections, trims the history of changes, and counts keys.
	Upkeep
	// Heartbeat is the duty of sending heartbeats to other stores. If a store is fit for this duty but its heartbeats
	// do not arrive, the network link is presumed broken.
	Heartbeat
)

// Reason holds the texts that explain a problem of a replica or store to an administrator.
type Reason struct {
	// Filter is a short label for the problem, such as "slow". The placement driver shows it to explain why it did
	// not choose a store.
	Filter string
	// Text describes the problem, for example "has a slow disk". Messages put the store's name in front: "store 3 has
	// a slow disk".
	Text string
}

// FromStats extracts a store's problems from the statistics that the store has sent. The argument may be nil.
func FromStats(stats *pdpb.StoreStats) Conditions {
	c := DiskLow.If(stats.GetDiskLow())
	for _, p := range stats.GetProblems() {
		c |= ofProblem[p.Kind]
	}
	return c
}

// If helps to build a set of problems. For example, DiskLow.If(true) is DiskLow, and DiskLow.If(false) is the empty
// set.
func (c Conditions) If(holds bool) Conditions {
	if holds {
		return c
	}
	return 0
}

// Has reports whether the two sets have a condition in common.
func (c Conditions) Has(others Conditions) bool { return c&others != 0 }

// Blocks reports whether any problem in the set c rules out the activity p. For example, a slow disk rules out
// leading a shard.
func (c Conditions) Blocks(p Purpose) bool { return c != 0 && c.Obstacle(p) != 0 }

// Obstacle returns the condition in c that rules out the purpose p, or zero if none does. For example, the condition
// DiskSlow rules out the purpose Lead. If several conditions qualify, Obstacle returns the one that table.go lists
// first.
func (c Conditions) Obstacle(p Purpose) Conditions {
	for i := range table {
		if r := &table[i]; c.Has(r.condition) && r.blocks&p != 0 {
			return r.condition
		}
	}
	return 0
}

// Reason returns the texts that explain a problem to an administrator. If the set c contains several problems, the
// first one in table.go wins.
func (c Conditions) Reason() Reason {
	for i := range table {
		if c.Has(table[i].condition) {
			return table[i].reason
		}
	}
	return Reason{}
}

// String describes a problem, for example "has a slow disk". If the set c contains several problems, the first one in
// table.go wins.
func (c Conditions) String() string { return c.Reason().Text }
