package upkeep

import (
	"math"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// interruptions remembers when the owners of a shard's leases were last unable to renew them (E11). The leader gives a
// lease that was last renewed before then a grace period, instead of ending it. These are the interruptions:
//
//   - A term begins. That covers elections, lost majorities, restarts, transfers and splits, so a new leader needs to
//     know nothing of what the former one has seen.
//   - An entry takes longer than slowMs to be committed and applied.
//   - The worker does not run for slowMs, or the clock jumps ahead by that much.
//   - No router is connected to the store.
//   - The store refuses a renewal for overload.
//   - The shard's mode or one of its gates changes.
type interruptions struct {
	config *Config
	shard  Shard
	// endMs is when the last one ended, by Config.Elapsed, and version is that of the shard's newest write then.
	endMs, version uint64
	applied        regime
	// refusingUntilMs is slowMs after the last refusal of a renewal. Routers repeat one sooner.
	refusingUntilMs uint64
	// probe is the entry whose way through the log is being timed.
	probe struct {
		index, sinceMs uint64
		isSlow         bool
	}
}

// regime is the part of a shard's state whose every change is an interruption.
type regime struct {
	term  uint64
	mode  command.ModeKind
	gates command.Gates
}

func (i *interruptions) note() { i.endMs, i.version = i.config.Elapsed(), i.shard.Version() }

// last takes an interruption that still lasts for one that has just ended.
func (i *interruptions) last() fsm.Interruption {
	if i.probe.isSlow || i.applied.term != i.shard.Term() {
		return fsm.Interruption{Version: math.MaxUint64}
	}
	return fsm.Interruption{AgoMs: i.config.Elapsed() - i.endMs, Version: i.version}
}

// tick needs no call while the replica is quiesced, because it has then applied all its entries.
func (i *interruptions) tick() {
	p, now := &i.probe, i.config.Elapsed()
	if i.shard.Applied() < min(p.index, i.shard.LastIndex()) { // Another leader may have replaced the entry.
		p.isSlow = now-p.sinceMs > slowMs
		return
	}
	if p.isSlow {
		i.note()
	}
	p.index, p.sinceMs, p.isSlow = i.shard.LastIndex(), now, false
}

// NoteApplied must follow each run of entries that the replica has applied.
func (r *Replica) NoteApplied(s *fsm.State) {
	i := &r.interruptions
	if now := (regime{s.Applied.Term, s.Mode.Kind, s.Gates}); now != i.applied {
		i.applied = now
		i.note()
	}
}

// NoteRefusedRenewal must be called when the store is too busy for the renewal of a lease.
func (r *Replica) NoteRefusedRenewal() {
	i := &r.interruptions
	i.note()
	i.refusingUntilMs = i.endMs + slowMs
}

func (i *interruptions) refusesRenewals() bool { return i.config.Elapsed() < i.refusingUntilMs }

// checkReach notes the interruptions that concern all of the worker's replicas. It reports whether a renewal could
// arrive now.
func (u *Runner) checkReach() bool {
	now, hasRouters := u.config.Clock(), u.config.HasRouters() // The monotonic clock stops while a machine is suspended.
	if now > u.checkedMs+slowMs || (hasRouters && !u.hadRouters) {
		for r := range u.config.Replicas {
			r.interruptions.note()
		}
	}
	u.checkedMs, u.hadRouters = now, hasRouters
	return hasRouters
}
