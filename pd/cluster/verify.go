package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Verifier checks that the replicas of each shard hold the same data. It instructs the stores to hash their replicas,
// and compares the hashes (R49, docs/internals/verification.md).
//
// A shard may hold many gigabytes, and an open iterator keeps RocksDB from freeing memtables and files. So the
// verification of a whole shard, called a pass, is divided into short steps, called rounds. Each round compares one
// range of keys at one log index, and takes a fraction of a second. Between rounds the stores keep no state for the
// pass: all of it is in a record in etcd.
//
// Invariants:
//
//   - A store takes part in one round at a time. It pauses after each, unless an administrator waits for the result.
//   - A replica counts as good only if it has agreed with a majority in every range, and its data was not replaced
//     during the pass.
//   - A replica counts as different only after rounds at several log indexes have narrowed the difference down to
//     single records.
//
// The lock that guards a View also guards its Verifier.
type Verifier struct {
	// Interval is the time from the beginning of one verification of a shard to the beginning of the next.
	Interval time.Duration
	// Parts and PartBytes set how much data one step of a verification compares between replicas. Each replica reads
	// several consecutive parts of its data, and returns one hash per part. Parts is the number of parts, and must be
	// at least 4. PartBytes is the size of each part.
	Parts, PartBytes uint32

	view      *View
	shards    map[ident.ShardID]*verification
	rounds    map[ident.StoreID]*verifyRound
	restUntil map[ident.StoreID]time.Time
	lastID    uint64
	// unsaved lists the shards whose verification records must be written to etcd, or deleted there.
	unsaved map[ident.ShardID]bool
}

type verification struct {
	record *pdpb.VerifyRecord
	round  *verifyRound // the comparison of one key range that is in progress, or nil
	// lastID makes shards take turns, so that verifying a large shard does not delay the others. Verification
	// proceeds in small steps, each with a higher ID than the one before. This is the ID of the shard's latest step,
	// and the shard with the lowest ID goes next.
	lastID uint64
	// narrowedBytes is zero unless the replicas were found to differ. To locate the differing key, the driver then
	// has them hash ever smaller pieces of their data. This field is the size of the next pieces.
	narrowedBytes uint32
	// attempts counts how many comparisons of the current key range have failed in a row because a replica did not
	// answer.
	attempts int
	// These fields hold a pending request to verify the shard. Only a verification that began at requestedMs or later
	// fulfils the request. The request expires at requestedUntil.
	requestedMs    int64
	requestedUntil time.Time
	// rebuilds holds, by store, the requests of administrators to replace a replica's data by a snapshot.
	rebuilds map[ident.StoreID]rebuildRequest
}

// NewVerifier returns a Verifier that continues from the given records from etcd. The Verifier takes ownership of the
// records.
func NewVerifier(v *View, records map[ident.ShardID]*pdpb.VerifyRecord) *Verifier {
	x := &Verifier{
		Interval: DefaultVerifyInterval, Parts: verifyParts, PartBytes: verifyPartBytes, view: v,
		shards: map[ident.ShardID]*verification{}, rounds: map[ident.StoreID]*verifyRound{},
		restUntil: map[ident.StoreID]time.Time{}, unsaved: map[ident.ShardID]bool{},
		// Start the IDs of verification requests at the current time, so that they differ from those of earlier
		// leaders. The driver's term number would not do, because it can repeat after etcd was restored.
		lastID: uint64(v.began.UnixNano()),
	}
	for id, record := range records {
		x.shards[id] = &verification{record: record}
	}
	return x
}

// Step advances the verification of all shards. Step evaluates the finished rounds and starts new ones. It reports
// whether there are new instructions to send to stores.
func (x *Verifier) Step(now time.Time) (instructs bool) {
	if !x.view.bootstrapped || x.view.takingOver(now) {
		return false
	}
	x.forgetEnded()
	var due []*shard
	for _, sh := range x.view.sortedShards() {
		s := x.stateOf(sh, now)
		if s.round != nil && s.round.isOver(x.view, now) {
			x.concludeRound(sh, s, now)
		}
		roomMaker{x.view, sh, now}.verify(s)
		if s.round == nil && (s.isRequested(now) || s.isDue(x.Interval, now)) {
			due = append(due, sh)
		}
	}
	slices.SortStableFunc(due, func(a, b *shard) int { return cmp.Compare(x.shards[a.id()].lastID, x.shards[b.id()].lastID) })
	before := x.lastID
	for _, sh := range due {
		if s := x.shards[sh.id()]; x.mayBeginRound(sh, s, now) {
			x.beginRound(sh, s, now)
		}
	}
	return x.lastID != before
}

// forgetEnded drops the verification state of the shards that a split has replaced.
func (x *Verifier) forgetEnded() {
	for id, s := range x.shards {
		if x.view.shards[id] == nil {
			x.releaseRound(s)
			delete(x.shards, id)
			x.unsaved[id] = true
		}
	}
}

func (x *Verifier) stateOf(sh *shard, now time.Time) *verification {
	s := x.shards[sh.id()]
	if s == nil {
		s = &verification{record: &pdpb.VerifyRecord{GoodMs: now.UnixMilli()}}
		x.shards[sh.id()] = s
		x.unsaved[sh.id()] = true
	}
	// After the clock has stepped back, every new pass would seem older than the request, and would start over.
	s.requestedMs = min(s.requestedMs, now.UnixMilli())
	return s
}

func (s *verification) isRequested(now time.Time) bool {
	return now.Before(s.requestedUntil) && s.record.Last.GetBeganMs() < s.requestedMs
}

// isDue reports whether the periodic verification of the shard should begin or continue.
func (s *verification) isDue(interval time.Duration, now time.Time) bool {
	if s.record.Running != nil {
		return true
	}
	// Take the absolute value of the elapsed time, because a wrong clock may have recorded a time far in the future.
	// Otherwise the shard would not be verified again until then.
	since := func(ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)).Abs() }
	return since(s.record.GoodMs) >= interval && since(s.record.Last.GetBeganMs()) >= min(interval, verifyRetryAfter)
}

// mayBeginRound reports whether the shard's replicas may now compare their next range of keys.
//
// The shard waits while one of its stores is in another round, or is pausing after one. It also waits for an election
// or a restarting store, but only for a limited time.
func (x *Verifier) mayBeginRound(sh *shard, s *verification, now time.Time) bool {
	v := x.view
	if !v.led(sh, now) && now.Sub(sh.lastLed) < v.timing.Disconnected {
		return false
	}
	return !slices.ContainsFunc(sh.voterStores(), func(id ident.StoreID) bool {
		resting := now.Before(x.restUntil[id]) && !s.isRequested(now)
		return x.rounds[id] != nil || resting || (v.connected(v.stores[id], now) && !v.stores[id].isReporting())
	})
}

func (x *Verifier) beginRound(sh *shard, s *verification, now time.Time) {
	if s.record.Running == nil || s.record.Running.BeganMs < s.requestedMs {
		s.beginPass(x.view, sh, now)
	}
	x.unsaved[sh.id()] = true
	pass := s.record.Running
	request := &pdpb.Verify{Start: pass.Next, Parts: x.Parts, PartBytes: cmp.Or(s.narrowedBytes, x.PartBytes)}
	for _, replica := range pendingOf(pass) {
		replica.Verdict, replica.Reason = x.view.verifyObstacle(sh, replica, now)
		if replica.Verdict == verdictPending {
			request.Stores = append(request.Stores, replica.Store)
		}
	}
	if len(request.Stores) == 0 {
		s.endPass(sh)
		return
	}
	x.lastID++
	request.Id, s.lastID = x.lastID, x.lastID
	s.round = &verifyRound{request: request, began: now, reports: map[uint64]*pdpb.VerifyReport{}}
	for _, id := range request.Stores {
		x.rounds[ident.StoreID(id)] = s.round
	}
}

func (x *Verifier) concludeRound(sh *shard, s *verification, now time.Time) {
	for id, report := range s.round.reports {
		busy := verifyRoundCost + time.Duration(report.BusyMs)*time.Millisecond
		x.restUntil[ident.StoreID(id)] = now.Add(min(verifyRestFactor*busy, maxVerifyRest))
	}
	if complete := s.evaluateRound(); complete {
		s.endPass(sh)
	}
	x.releaseRound(s)
	x.unsaved[sh.id()] = true
}

func (x *Verifier) releaseRound(s *verification) {
	maps.DeleteFunc(x.rounds, func(_ ident.StoreID, r *verifyRound) bool { return r == s.round })
	s.round = nil
}

// ApplyReport records a store's answer to a request to hash a range of keys. The report may be nil. ApplyReport
// returns true if no further answers to that request are expected. The caller should then run Step.
func (x *Verifier) ApplyReport(from Session, report *pdpb.VerifyReport, now time.Time) bool {
	round := x.rounds[from.store]
	if round == nil || report == nil {
		return false
	}
	switch store := uint64(from.store); {
	case report.Id == round.request.Id:
		round.reports[store] = report
	// If the store reports on another request ID, a delayed older request has made it drop the current one. Forget
	// that the store had accepted the current request. A finished result is still valid, so keep it.
	case !round.reports[store].GetDone():
		delete(round.reports, store)
	}
	return round.isOver(x.view, now)
}

// Instructions returns the instructions that tell a store to verify or suspend its replicas. The caller sends them
// together with the result of View.Instructions.
func (x *Verifier) Instructions(to Session, now time.Time) (instructions []*pdpb.Order) {
	host := x.view.stores[to.store]
	if host.session != to.number || !host.hasFullReport {
		return nil
	}
	for _, sh := range x.view.shardsOf(host) {
		s, replica := x.shards[sh.id()], host.replicas[sh.id()]
		if s == nil || replica == nil {
			continue
		}
		if s.round != nil && len(s.round.reports) == 0 && sh.ledBy(replica) {
			instructions = append(instructions, &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Verify{Verify: s.round.request}})
		}
		if suspend := s.suspension(to.store, replica, now); suspend != nil {
			instructions = append(instructions, &pdpb.Order{Shard: sh.record, Step: &pdpb.Order_Suspend{Suspend: suspend}})
		}
	}
	return instructions
}

// Unsaved returns copies of the verification records that must be written to etcd, up to the given number. A nil
// value means that the record must be deleted.
func (x *Verifier) Unsaved(limit int) map[ident.ShardID]*pdpb.VerifyRecord {
	records := map[ident.ShardID]*pdpb.VerifyRecord{}
	for id := range x.unsaved {
		if len(records) == limit {
			break
		}
		records[id] = nil
		if s := x.shards[id]; s != nil {
			records[id] = proto.CloneOf(s.record)
		}
	}
	return records
}

// Saved notes that the records which Unsaved returned are now in etcd. Step must not run between the calls of Unsaved
// and Saved.
func (x *Verifier) Saved(records map[ident.ShardID]*pdpb.VerifyRecord) {
	for id := range records {
		delete(x.unsaved, id)
	}
}
