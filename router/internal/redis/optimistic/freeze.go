package optimistic

import (
	"cmp"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/backoff"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

// ownFreeze keeps expiry and eviction from starving a round (X59). A claim holds back writers, but a job over many
// keys with TTLs would still lose one of them in every attempt.
//
// After such a conflict, each further attempt has these steps:
//
//  1. It freezes its namespace in the shards whose keys it may lose. Each shard notes its time.
//  2. Its reads and its commit carry the freeze's ID, and the shards run them at that time. Other requests wait if they
//     meet a key whose time has come since.
//  3. It ends the freeze, so that those requests go on before the next attempt.
//
// Only progress depends on this type. A shard that lacks the freeze, or has lost it, compares by its present time.
type ownFreeze struct {
	runner *Runner
	// keys has one key for each shard to freeze. It is empty until the round needs a freeze.
	keys map[ident.ShardID][]byte
	// expired says that a key of the last failed attempt has expired during it.
	expired bool
	// end is nil unless the current attempt has begun a freeze. It does not block.
	end func()
}

func (f *ownFreeze) isNeeded() bool { return len(f.keys) > 0 }

// planFreeze follows a conflict, and reports whether the next attempt will freeze further shards.
//
// A job of few keys first tries without, because it seldom loses a key again, and a freeze delays other clients.
func (r *round) planFreeze(tx *Tx, conflicts int) (grown bool) {
	f := &r.freeze
	f.expired = tx.hasExpiredRead()
	evictable := r.isEvictable()
	isExposed := len(tx.reads)+tx.listed.keys >= freezeAtOnceKeys || tx.wide || r.isSlow() || conflicts > claimAfter
	if len(f.keys) == 0 && (!isExposed || (!f.expired && !evictable)) {
		return false
	}
	if f.keys == nil {
		f.keys = map[ident.ShardID][]byte{}
	}
	before := len(f.keys)
	for key, expiryMs := range tx.foundRecords() {
		if evictable || expiryMs != 0 {
			f.keys[f.runner.config.ShardOf(key)] = key
		}
	}
	return len(f.keys) > before
}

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
// two rounds cannot block each other's reads. After a failure the attempt runs without a freeze.
func (r *round) beginFreeze(tx *Tx) {
	f, began, until := &r.freeze, time.Now(), r.waitUntil()
	keys := slices.Collect(maps.Values(f.keys))
	for tries := 0; ; tries++ {
		id := rand.Uint64() | 1
		inForce, d := f.runner.awaitFreeze(id, keys, until)
		if inForce {
			f.runner.Freezes.Add(1)
			tx.freezeID, f.end = id, f.runner.keepFreeze(id, keys)
			break
		}
		f.runner.setFreeze(id, keys, kvpb.FreezeStep_FREEZE_STEP_END, time.Now().Add(freezeLease), func(*kvpb.Response) {})
		pause := backoff.Delay(firstFreezePause, maxFreezePause, tries, rand.Uint64())
		if d != nil || time.Until(until) < pause {
			break
		}
		time.Sleep(pause) // No signal says when the other freeze ends.
	}
	r.refund(time.Since(began))
	tx.clock = newClock()
}

// endFreeze lets the namespace's keys expire again.
func (r *round) endFreeze() {
	if f := &r.freeze; f.end != nil {
		f.end()
		f.end = nil
	}
}

// awaitFreeze begins a freeze in the shards of the keys. The error is nil if a shard merely has another freeze.
func (r *Runner) awaitFreeze(id uint64, keys [][]byte, until time.Time) (inForce bool, d *kvpb.ErrorDetail) {
	responses := make(chan *kvpb.Response, len(keys))
	r.setFreeze(id, keys, kvpb.FreezeStep_FREEZE_STEP_BEGIN, until, func(response *kvpb.Response) { responses <- response })
	inForce = true
	for range keys {
		response := <-responses
		inForce = inForce && response.GetSetFreeze().GetInForce()
		d = cmp.Or(d, response.GetError())
	}
	return inForce, d
}

// keepFreeze renews a freeze until the result is called. A renewal does not wait for the previous one, because a large
// commit may delay that one's response.
//
// If one shard has lost the freeze, it ends in all. Another round may have begun one there, and need the other shards.
func (r *Runner) keepFreeze(id uint64, keys [][]byte) (end func()) {
	ended := make(chan struct{})
	end = sync.OnceFunc(func() { close(ended) })
	go func() {
		renewals := time.NewTicker(freezeLease / freezeRenewals)
		defer renewals.Stop()
		for {
			select {
			case <-ended:
				r.setFreeze(id, keys, kvpb.FreezeStep_FREEZE_STEP_END, time.Now().Add(freezeLease), func(*kvpb.Response) {})
				return
			case <-renewals.C:
				r.setFreeze(id, keys, kvpb.FreezeStep_FREEZE_STEP_RENEW, time.Now().Add(freezeLease), func(response *kvpb.Response) {
					if got := response.GetSetFreeze(); got != nil && !got.InForce {
						end()
					}
				})
			}
		}
	}()
	return end
}

func (r *Runner) setFreeze(id uint64, keys [][]byte, step kvpb.FreezeStep, until time.Time, respond func(*kvpb.Response)) {
	o := transact.Options{FreezeID: id, Until: until, FailFast: step == kvpb.FreezeStep_FREEZE_STEP_BEGIN}
	for _, key := range keys {
		r.config.Start(&kvpb.Request{Call: &kvpb.Request_SetFreeze{SetFreeze: &kvpb.SetFreezeRequest{Key: key, Step: step}}}, o, respond)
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
