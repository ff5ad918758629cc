package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Verifier has the replicas of each shard read and compared (R49, docs/internals/verification.md).
//
// A shard may hold many gigabytes, and an iterator over it pins memtables and files. So a pass over a shard
// consists of rounds. Each compares one range of keys at its own log index, and takes a fraction of a second.
// Between two rounds the stores hold nothing, and the whole state of a pass is its record in etcd.
//
// Invariants:
//
//   - A store is in one round at a time. It then pauses, unless an administrator waits for the result.
//   - A replica is good only if the same copy has agreed with a majority in every range of a pass.
//   - A replica differs only after rounds at several indexes have narrowed the difference down to single records.
//
// The lock that guards the view also guards its Verifier.
type Verifier struct {
	// Interval is the time from the beginning of one verification of a shard to the beginning of the next.
	Interval time.Duration
	// Parts is the number of parts into which one round of a verification divides its range of keys. It must be at
	// least 4. PartBytes is the size of each part.
	Parts, PartBytes uint32

	view      *View
	shards    map[ident.ShardID]*verification
	rounds    map[ident.StoreID]*verifyRound
	restUntil map[ident.StoreID]time.Time
	lastID    uint64
	// unsaved lists the shards whose verification records must be written to etcd, or deleted there.
	unsaved map[ident.ShardID]bool
}

// verification is the state of one shard's verification.
type verification struct {
	record *pdpb.VerifyRecord
	round  *verifyRound // nil between rounds
	// lastID is the ID of the shard's last round. The shard whose last round is oldest goes next, so that a large
	// shard does not delay the others.
	lastID uint64
	// narrowedBytes is the size of the next round's parts while a difference is narrowed down, and otherwise zero.
	narrowedBytes uint32
	// attempts counts the consecutive verification rounds in which some replica did not answer.
	attempts int
	// These fields hold a request for a verification that begins at the time requestedMs or later. The request
	// expires at the time requestedUntil.
	requestedMs    int64
	requestedUntil time.Time
	// rebuilds are the copies that an administrator wants replaced.
	rebuilds map[ident.StoreID]rebuildRequest
}

// NewVerifier returns a Verifier that continues from the given records from etcd. The Verifier takes ownership of the
// records.
func NewVerifier(v *View, records map[ident.ShardID]*pdpb.VerifyRecord) *Verifier {
	x := &Verifier{
		Interval: DefaultVerifyInterval, Parts: verifyParts, PartBytes: verifyPartBytes, view: v,
		shards: map[ident.ShardID]*verification{}, rounds: map[ident.StoreID]*verifyRound{},
		restUntil: map[ident.StoreID]time.Time{}, unsaved: map[ident.ShardID]bool{},
		// The IDs of rounds start from the current time. The number of the driver's term would not be unique, because
		// it could repeat after etcd was restored.
		lastID: uint64(v.began.UnixNano()),
	}
	for id, record := range records {
		x.shards[id] = &verification{record: record}
	}
	return x
}

// Step concludes the rounds that are over and begins those that are due. It reports whether there are new instructions.
func (x *Verifier) Step(now time.Time) (instructs bool) {
	if !x.view.bootstrapped || x.view.takingOver(now) || x.view.Level() < level.Verify {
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

// forgetEnded drops the shards that have split.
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
	// Use the absolute value. Otherwise a time that was recorded by a clock far ahead would stop all verification
	// until that time.
	since := func(ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)).Abs() }
	return since(s.record.GoodMs) >= interval && since(s.record.Last.GetBeganMs()) >= min(interval, verifyRetryAfter)
}

// mayBeginRound reports whether all stores of the shard are free to verify the next range. During an election or a
// store's restart it returns false, but only for a bounded time. After that, the verification goes on without the
// missing replicas.
func (x *Verifier) mayBeginRound(sh *shard, s *verification, now time.Time) bool {
	v := x.view
	if !v.led(sh, now) && now.Sub(sh.lastLed) < v.timing.Disconnected {
		return false
	}
	return !slices.ContainsFunc(sh.voterStores(), func(id ident.StoreID) bool {
		resting := now.Before(x.restUntil[id]) && !s.isRequested(now)
		return x.rounds[id] != nil || resting || v.connected(v.stores[id], now) && !v.stores[id].isReporting()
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

// ApplyReport records a store's result for a verification round. The report may be nil. ApplyReport returns true if
// the round is now over, so that Step should run.
func (x *Verifier) ApplyReport(from Session, report *pdpb.VerifyReport, now time.Time) bool {
	round := x.rounds[from.store]
	if round == nil || report == nil {
		return false
	}
	switch store := uint64(from.store); {
	case report.Id == round.request.Id:
		round.reports[store] = report
	// A late Verify entry of an earlier round has displaced this round's request at the store.
	case !round.reports[store].GetDone():
		delete(round.reports, store)
	}
	return round.isOver(x.view, now)
}

// Instructions returns a store's instructions for verifying and suspending replicas. They are sent in addition to
// those of View.Instructions.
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
