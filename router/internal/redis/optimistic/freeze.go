package optimistic

import (
	"cmp"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// ownFreeze keeps expiry and eviction from starving a round (X59). A claim holds back writers, but a job over many
// keys with TTLs would still lose one of them in every attempt.
//
// After such a conflict, each further attempt has these steps:
//
//  1. It freezes the keys that the round has read, in the shards whose keys it may lose. Each shard notes its time.
//  2. Its reads and its commit carry the freeze's ID, and the shards run them at that time. Other requests wait if they
//     meet a frozen key whose time has come since.
//  3. It ends the freeze, so that those requests go on before the next attempt.
//
// Only progress depends on this type. A shard that lacks the freeze, or has lost it, compares by its present time.
type ownFreeze struct {
	runner *Runner
	// shards has the plan for each shard to freeze. It is empty until the round needs a freeze.
	shards map[ident.ShardID]*shardFreeze
	// expired says that a key of the last failed attempt has expired during it.
	expired bool
	// claimsLong says that all the time of the freeze counts against its user's share, because of the round's claim.
	claimsLong bool
	// end is nil unless the current attempt has begun a freeze. It does not block.
	end func()
}

// shardFreeze is what a round freezes in one shard.
type shardFreeze struct {
	// key leads to the shard and the namespace.
	key    []byte
	ranges []keyspace.Range
}

func (f *ownFreeze) isNeeded() bool { return len(f.shards) > 0 }

// planFreeze follows a conflict, and reports whether the next attempt will freeze further keys.
//
// A job of few keys first tries without, because it seldom loses a key again, and a freeze delays other clients. A round
// also freezes if it claims keys for long, because the shards then hold it to its user's share (X64).
func (r *round) planFreeze(tx *Tx, conflicts int) (grown bool) {
	f := &r.freeze
	f.expired = tx.hasExpiredRead()
	claimsLong := r.claimsLong(tx)
	isExposed := tx.hasManyReads() || r.isSlow() || conflicts > claimAfter
	needed := (isExposed && (f.expired || r.isEvictable())) || (claimsLong && (r.isSlow() || conflicts >= claimAfter))
	if !f.isNeeded() && !needed {
		return false
	}
	f.claimsLong = f.claimsLong || claimsLong
	allKeys := r.isEvictable() || f.claimsLong
	r.keepOneUser()
	if f.shards == nil {
		f.shards = map[ident.ShardID]*shardFreeze{}
	}
	shardOf, rights := f.runner.config.ShardOf, rightsOf(r.jobs[0])
	for key, expiryMs := range tx.foundRecords() {
		if (allKeys || expiryMs != 0) && f.shards[shardOf(key)] == nil {
			f.shards[shardOf(key)] = &shardFreeze{key: key}
		}
	}
	read := map[ident.ShardID][]keyspace.Range{}
	for key := range tx.reads {
		shard := shardOf([]byte(key))
		read[shard] = append(read[shard], rangeOfKey([]byte(key)))
	}
	scanned := tx.scannedRanges(rights)
	if len(f.shards) == 0 && f.claimsLong { // The claim has only absent keys, but some shard must count its time.
		key := r.jobs[0].Keys[0]
		f.shards[shardOf(key)] = &shardFreeze{key: key, ranges: []keyspace.Range{rangeOfKey(key)}}
	}
	for shard, plan := range f.shards {
		before := plan.ranges
		plan.ranges = fitRanges(slices.Concat(before, read[shard], scanned), rights)
		grown = grown || !slices.EqualFunc(before, plan.ranges, keyspace.Range.Covers)
		if len(plan.ranges) == 0 {
			delete(f.shards, shard)
		}
	}
	return grown
}

// claimsLong reports whether a claim for the attempt counts against its user's share (X64). That of a short write to few
// keys does not, even if the stores are slow, or hot keys would lose most of their throughput.
func (r *round) claimsLong(tx *Tx) bool {
	return r.attemptTime >= longClaim && (!r.wrote || tx.hasManyReads() || tx.comparesRanges() || r.computeTime >= longClaim/2)
}

func (tx *Tx) hasManyReads() bool { return len(tx.reads)+tx.listed.keys >= freezeAtOnceKeys || tx.wide }

func (r *round) isEvictable() bool {
	return slices.ContainsFunc(r.jobs, func(j *Job) bool { return j.Evictable })
}

// foundRecords yields the keys that the attempt has found, each with the first expiry of the key or a field, or zero. A
// wide job also depends on the records between those that it has used.
func (tx *Tx) foundRecords() iter.Seq2[[]byte, uint64] {
	first := func(r *kvpb.GetResponse) uint64 {
		fieldMs := firstFieldExpiry(r)
		return min(cmp.Or(r.ExpiryMs, fieldMs), cmp.Or(fieldMs, r.ExpiryMs))
	}
	return func(yield func([]byte, uint64) bool) {
		for key, r := range tx.reads {
			if r.GetFound() && !yield([]byte(key), first(r.GetResponse)) {
				return
			}
		}
		for _, r := range tx.listed.sorted {
			for _, k := range r.keys {
				if !yield(k.key, k.expiryMs) {
					return
				}
			}
		}
		if !tx.wide {
			return
		}
		for r := range tx.pages.loaded.Compared() {
			if !yield(r.Key, first(&kvpb.GetResponse{ExpiryMs: r.ExpiryMs, Type: r.Type, Value: r.Value})) {
				return
			}
		}
	}
}

// hasExpiredRead estimates whether the time of something that the attempt has read has come.
func (tx *Tx) hasExpiredRead() bool {
	elapsedMs := uint64(time.Since(tx.clock.began).Milliseconds()) + 1
	for key, expiryMs := range tx.foundRecords() {
		if expiryMs != 0 && expiryMs <= cmp.Or(tx.clock.shardMs(partition.Of(key)), tx.clock.firstMs, tx.clock.routerMs())+elapsedMs {
			return true
		}
	}
	return false
}

// beginFreeze freezes all shards of the plan or none. It holds none while it waits for the freeze of another round, so
// two rounds cannot block each other's reads. After a failure the attempt runs without a freeze, unless the result says
// how long the round's user must wait for its share.
func (r *round) beginFreeze(tx *Tx) (shareWait time.Duration) {
	f, began, until := &r.freeze, time.Now(), r.waitUntil()
	var begins, later []*kvpb.SetFreezeRequest
	for _, plan := range f.shards {
		scope := command.NewFreezeScope(r.jobs[0].User, plan.ranges)
		begins = append(begins, &kvpb.SetFreezeRequest{Key: plan.key, Scope: []byte(scope)})
		later = append(later, &kvpb.SetFreezeRequest{Key: plan.key, ClaimsKeys: !r.wrote || f.claimsLong})
	}
	for tries := 0; ; tries++ {
		id := rand.Uint64() | 1
		got := f.runner.awaitFreeze(id, begins, until)
		if got.inForce {
			f.runner.Freezes.Add(1)
			tx.freezeID, f.end = id, f.runner.keepFreeze(id, later)
			break
		}
		f.runner.setFreeze(id, later, kvpb.FreezeStep_FREEZE_STEP_END, time.Now().Add(freezeLease), func(*kvpb.Response) {})
		pause := backoff.Delay(firstFreezePause, maxFreezePause, tries, rand.Uint64())
		shareWait = got.shareWait
		if got.failed || time.Until(until) < pause {
			break
		}
		time.Sleep(pause) // No signal says when the other freeze ends.
		r.noteWait(kvpb.Wait_CAUSE_FREEZE, pause)
	}
	r.refund(time.Since(began))
	tx.clock = newClock()
	return shareWait
}

// awaitShare ends a round whose user may not freeze yet. Its jobs wait outside the queue, and claim nothing meanwhile.
func (r *round) awaitShare(wait time.Duration) {
	r.jobs[0].claimed = r.claim.claimed
	for _, j := range r.jobs {
		j.Deadline = j.Deadline.Add(min(wait, j.latestDeadline().Sub(j.Deadline)))
		switch {
		case time.Until(j.parkedUntil()) < wait+r.attemptTime:
			d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "this user's scripts have held back other clients for more than their share of time; "+
				"nothing was written: try again in %v, or shorten the scripts", wait.Round(time.Second))
			r.runner.finishQueued(j, kvpb.Error(d))
		case !r.parkBehindEarlierJob(j):
			j.Waits.Add(kvpb.WaitFor(kvpb.Wait_CAUSE_FREEZE_SHARE, wait))
			r.parked = append(r.parked, parkedJob{job: j, pause: wait})
		}
	}
	r.jobs = nil
}

// endFreeze lets the frozen keys expire again.
func (r *round) endFreeze() {
	if f := &r.freeze; f.end != nil {
		f.end()
		f.end = nil
	}
}

// freezeResult sums up the shards' responses to the beginning of a freeze.
type freezeResult struct {
	// Both are false if a shard merely has another freeze of the same keys.
	inForce, failed bool
	shareWait       time.Duration
}

func (r *Runner) awaitFreeze(id uint64, shards []*kvpb.SetFreezeRequest, until time.Time) freezeResult {
	responses := make(chan *kvpb.Response, len(shards))
	r.setFreeze(id, shards, kvpb.FreezeStep_FREEZE_STEP_BEGIN, until, func(response *kvpb.Response) { responses <- response })
	result := freezeResult{inForce: true}
	for range shards {
		response := <-responses
		d := response.GetError()
		result.inForce = result.inForce && response.GetSetFreeze().GetInForce()
		result.failed = result.failed || d != nil
		if d.GetReason() == kvpb.Reason_REASON_QUOTA_EXCEEDED {
			result.shareWait = max(result.shareWait, time.Duration(d.RetryAfterMs)*time.Millisecond)
		}
	}
	return result
}

// keepFreeze renews a freeze until the result is called. A renewal does not wait for the previous one, because a large
// commit may delay that one's response.
//
// If one shard has lost the freeze, it ends in all. Another round may have begun one there, and need the other shards.
func (r *Runner) keepFreeze(id uint64, shards []*kvpb.SetFreezeRequest) (end func()) {
	ended := make(chan struct{})
	end = sync.OnceFunc(func() { close(ended) })
	go func() {
		renewals := time.NewTicker(freezeLease / freezeRenewals)
		defer renewals.Stop()
		for {
			select {
			case <-ended:
				r.setFreeze(id, shards, kvpb.FreezeStep_FREEZE_STEP_END, time.Now().Add(freezeLease), func(*kvpb.Response) {})
				return
			case <-renewals.C:
				r.setFreeze(id, shards, kvpb.FreezeStep_FREEZE_STEP_RENEW, time.Now().Add(freezeLease), func(response *kvpb.Response) {
					if got := response.GetSetFreeze(); got != nil && !got.InForce {
						end()
					}
				})
			}
		}
	}()
	return end
}

func (r *Runner) setFreeze(id uint64, shards []*kvpb.SetFreezeRequest, step kvpb.FreezeStep, until time.Time, respond func(*kvpb.Response)) {
	o := transact.Options{FreezeID: id, Until: until, FailFast: step == kvpb.FreezeStep_FREEZE_STEP_BEGIN}
	for _, s := range shards {
		ask := &kvpb.SetFreezeRequest{Key: s.Key, Step: step, Scope: s.Scope, ClaimsKeys: s.ClaimsKeys}
		r.config.Start(&kvpb.Request{Call: &kvpb.Request_SetFreeze{SetFreeze: ask}}, o, respond)
	}
}

// FreezeID returns the ID of the attempt's freeze, or zero. A read that the job makes outside the Tx must carry it.
func (tx *Tx) FreezeID() uint64 { return tx.freezeID }

// noteShardTime lets the router check its clock by the time of a read, unless that time is frozen.
func (tx *Tx) noteShardTime(ms uint64) {
	if tx.freezeID == 0 {
		tx.runner.clockCheck.compare(ms, time.Now())
	}
}
