package upkeep

import (
	"cmp"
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
//   - The worker does not run for slowMs.
//   - The leader's time jumps ahead by slowMs, as after a suspension of the machines. Even a renewal that has just been
//     applied may have the time from before the jump.
//   - No router is connected to the store. That counts for as long again afterwards, because clients have lost their
//     connections, and gRPC lengthens the pauses between its attempts.
//   - The store refuses a renewal for overload.
//   - The shard's mode or one of its gates changes.
type interruptions struct {
	config *Config
	shard  Shard
	// endMs is when the last one ends, by Config.Elapsed, and version is that of the shard's newest write when it was noted.
	endMs, version uint64
	applied        regime
	// leadMs is by how much the leader's time was last ahead of Config.Elapsed. It is valid if hasLed is set.
	leadMs int64
	hasLed bool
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

func (i *interruptions) note() { i.noteUntil(i.config.Elapsed()) }

func (i *interruptions) noteUntil(endMs uint64) {
	i.endMs, i.version = max(i.endMs, endMs), i.shard.Version()
}

// last takes an interruption that still lasts for one that has just ended.
func (i *interruptions) last() fsm.Interruption {
	i.checkTime()
	agoMs := int64(i.config.Elapsed() - i.endMs)
	if i.probe.isSlow || i.applied.term != i.shard.Term() {
		return fsm.Interruption{AgoMs: min(agoMs, 0), Version: math.MaxUint64}
	}
	return fsm.Interruption{AgoMs: agoMs, Version: i.version}
}

func (i *interruptions) checkTime() {
	leadMs := int64(i.shard.Now() - i.config.Elapsed())
	if i.hasLed && leadMs-i.leadMs > slowMs {
		i.note()
	}
	i.leadMs, i.hasLed = leadMs, true
}

// tick is for a leader. It needs no call while that is quiesced, because it has then applied all its entries.
func (i *interruptions) tick() {
	i.checkTime()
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
	i.refusingUntilMs = i.config.Elapsed() + slowMs
}

func (i *interruptions) refusesRenewals() bool { return i.config.Elapsed() < i.refusingUntilMs }

// checkReach notes the interruptions that concern all of the worker's replicas. It reports whether a renewal could
// arrive now.
func (u *Runner) checkReach() bool {
	now, hasRouters := u.config.Elapsed(), u.config.HasRouters()
	switch {
	case !hasRouters:
		u.aloneSinceMs = cmp.Or(u.aloneSinceMs, now, 1)
	case u.aloneSinceMs != 0:
		u.interruptAll(now + min(now-min(now, u.aloneSinceMs), maxReconnectMs))
		u.aloneSinceMs = 0
	case now > u.checkedMs+slowMs:
		u.interruptAll(now)
	}
	u.checkedMs = now
	return hasRouters
}

func (u *Runner) interruptAll(endMs uint64) {
	for r := range u.config.Replicas {
		r.interruptions.noteUntil(endMs)
	}
}
