package upkeep

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// backlog is what a task has found and not yet removed: expired keys, or the nodes of deleted collections.
type backlog struct {
	// oldestMs is when the oldest of it became due, by the shard's time.
	oldestMs uint64
	// sinceMs is when this leader found the backlog, by the store's monotonic clock. It is zero if there is none.
	sinceMs uint64
}

func (b *backlog) note(oldestMs, elapsedMs uint64) {
	b.oldestMs = oldestMs
	if b.sinceMs == 0 {
		b.sinceMs = max(1, elapsedMs)
	}
}

// delay sums up one kind of backlog over a worker's leaders. Any goroutine may read it.
type delay struct {
	ageMs atomic.Uint64
	// overdueShard is zero unless a backlog has exceeded its limit. That time counts only from when the leader found the
	// backlog, so that a store reports no problem right after a long outage.
	overdueShard atomic.Uint64
}

func (d *delay) age() time.Duration { return time.Duration(d.ageMs.Load()) * time.Millisecond }

func (u *Runner) measure(k kind, limit time.Duration) {
	var oldest, overdue uint64
	elapsed, limitMs := u.config.Elapsed(), uint64(limit.Milliseconds())
	for r := range u.config.Replicas {
		b := &r.backlogs[k]
		if b.sinceMs == 0 || !r.pending(k) {
			*b = backlog{}
			continue
		}
		now := r.shard.Now()
		age := now - min(now, b.oldestMs)
		oldest = max(oldest, age)
		if age >= limitMs && elapsed >= b.sinceMs+limitMs {
			overdue = uint64(r.id)
		}
	}
	u.delays[k].ageMs.Store(oldest)
	u.delays[k].overdueShard.Store(overdue)
}

// GarbageAge returns how long the oldest deleted collection data has waited to be freed, in the shards that the
// worker leads. Any goroutine may call it, and the methods below.
func (u *Runner) GarbageAge() time.Duration { return u.delays[reclaiming].age() }

// ExpiredAge returns the same for expired keys.
func (u *Runner) ExpiredAge() time.Duration { return u.delays[expiring].age() }

// GarbageProblem returns nil unless deleted collection data has waited too long.
func (u *Runner) GarbageProblem() *pdpb.StoreProblem {
	shard := u.delays[reclaiming].overdueShard.Load()
	if shard == 0 {
		return nil
	}
	return &pdpb.StoreProblem{
		Kind: pdpb.ProblemGarbageStuck,
		What: fmt.Sprintf("shard %d has not freed the disk space of collections that were deleted or trimmed over %.0f minutes ago",
			shard, garbageStuckAfter.Minutes()),
		Todo: "watch miruvor_store_reclaimed_nodes_total: if it rises, wait or delete less at once; if not, check the disks of the shard's stores",
	}
}

// ExpiryProblem returns nil unless expired keys have waited too long.
func (u *Runner) ExpiryProblem() *pdpb.StoreProblem {
	shard := u.delays[expiring].overdueShard.Load()
	if shard == 0 {
		return nil
	}
	return &pdpb.StoreProblem{
		Kind: pdpb.ProblemExpiryBehind,
		What: fmt.Sprintf("shard %d has not removed keys that expired over %.0f minutes ago; clients do not see them, but they count against quotas",
			shard, expiryBehindAfter.Minutes()),
		Todo: "if millions of keys had one deadline, wait, and vary their TTLs; if not, check the disks and the CPU of the shard's stores",
	}
}

// pace decides how many commands a step has. A step waits in the same queues as all writes in flight, so one command
// would fall behind writers with long pipelines. While a task is behind, a step may therefore remove twice as much as
// was written since the previous one. Without writers it has one command, so a mass expiry delays few requests.
type pace struct {
	behind  bool
	written uint64
}

// commands takes a counter of the items that clients have written, and how many of them one command removes.
func (p *pace) commands(written uint64, perCommand int) int {
	added := written - min(written, p.written)
	p.written = written
	if !p.behind {
		return 1
	}
	return int(min(1+2*added/uint64(perCommand), maxCommandsPerStep))
}
