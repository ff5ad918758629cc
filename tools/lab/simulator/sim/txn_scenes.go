package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// In these scenes, the accounts and notes with an even index lie in homeShard, and those with an odd index in
// otherShard.

func bankScenes() []bankScenario {
	return []bankScenario{
		powerScene("power failure after a prepare", powerFailureAfterPrepare),
		powerScene("power failure after a decision", powerFailureAfterDecision),
		powerScene("power failure after an abort", powerFailureAfterAbort),
		powerScene("power failure after a repeat", powerFailureAfterRepeat),
		powerScene("power failure after a finish", powerFailureAfterFinish),
		directed("reads between commit and finish", readsBeforeFinish),
		directed("stale read after a restart", staleReadAfterRestart),
		directed("fetch that waits for a lock", fetchBehindLock),
		directed("account that comes and goes during a read", absentInBothFetches),
		directed("expiry under a shared lock", expiryUnderSharedLock),
		directed("late copy of a prepare", latePrepare),
		directed("first attempt after its retry", slowFirstAttempt),
		directed("commit forgotten before its router knows", forgottenCommit),
		splitScene("home splits before the finish", homeSplits),
		directed("writes between two pins", writesBetweenPins),
		directed("commit after the drain of a cut", commitAfterDrain),
		replicatedScene("cut at a deposed leader", deposedLeaderPins),
		directed("pin lost during a backup", pinLostDuringBackup),
	}
}

// powerScene gives each shard its own machines, so that a power failure can hit one shard and spare the other.
func powerScene(name string, act func(s bankScene)) bankScenario {
	p := directed(name, act)
	p.shape = func(w *World, s *shape) {
		calmBank(w, s)
		anyPowerFailure(w, s)
		s.separateShards(pick(w, 1, 1, 3))
		if s.sync == store.SyncInterval && w.odds(0.5) {
			s.sync = store.SyncNever
		}
	}
	return p
}

// replicatedScene gives each shard three stores of its own.
func replicatedScene(name string, act func(s bankScene)) bankScenario {
	p := directed(name, act)
	p.shape = func(w *World, s *shape) {
		calmBank(w, s)
		s.separateShards(3)
	}
	return p
}

func splitScene(name string, act func(s bankScene)) bankScenario {
	p := directed(name, act)
	p.splits = true
	return p
}

// powerFailureAfterPrepare cuts the power of otherShard after a transfer has committed, while its part there is only
// prepared (X22).
func powerFailureAfterPrepare(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.failPower(s.storesOf(otherShard)...)
}

// powerFailureAfterDecision cuts the power of the shard that decided a transfer, once the other shard has finished
// its part.
func powerFailureAfterDecision(s bankScene) {
	forgets := s.hold(request.TxnForget)
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.awaitHeld(forgets)
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterAbort lets a reader abort a transfer and drop its prepared part. It then cuts the power of the
// deciding shard. Only after that does the transfer's TxnDecide arrive.
func powerFailureAfterAbort(s bankScene) {
	decides := s.hold(request.TxnDecide)
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.awaitHeld(decides)
	s.run(s.reading(plainCall, s.accounts[1:2]))
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterRepeat lets a reader ask the deciding shard about a commit that this shard has not synced yet.
func powerFailureAfterRepeat(s bankScene) {
	for _, n := range s.storesOf(homeShard) {
		n.pause(syncerLoop)
	}
	s.advance(s.shape.syncDelay) // a sync may be scheduled already
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.await("the home commits", func() bool { return !s.newest(s.accounts[0]).deleted })
	s.begin(s.reading(plainCall, s.accounts[1:2]))
	s.advance(2 * lockWait)
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterFinish cuts the power of otherShard once the deciding shard has deleted its record of the commit.
func powerFailureAfterFinish(s bankScene) {
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.advance(forgetEvery + 20*millisecond)
	s.failPower(s.storesOf(otherShard)...)
}

// readsBeforeFinish reads a key of a transaction that is acknowledged and not finished (X6).
func readsBeforeFinish(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.set(s.notes[0], s.notes[1]))
	for _, kind := range []callKind{plainCall, keyScan, transaction} {
		s.begin(s.reading(kind, s.notes[1:2]))
	}
	s.advance(s.between(10*millisecond, 2*lockWait))
}

// staleReadAfterRestart sends a stale read to a restarted replica. The replica's state is recent enough, but it has
// applied no entry since its start.
func staleReadAfterRestart(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.set(s.accounts[0], s.accounts[1]))
	s.advance(3 * staleAge)
	s.run(s.set(s.notes[1]))
	s.restart(otherShard)
	s.begin(s.reading(staleRead, s.accounts[1:2]))
	s.advance(20 * millisecond)
}

// fetchBehindLock changes two keys while a read of one shard waits for the lock on a third key. The read sees the
// later change, but not the earlier change, whose transaction is unfinished. The router must therefore not trust a
// single Fetch (X12).
func fetchBehindLock(s bankScene) {
	first := s.set(s.notes[0], s.accounts[1])
	awaited := s.holdIf(func(f *flight) bool { return f.kind() == request.TxnFinish && f.call == first })
	s.holdIf(func(f *flight) bool { return f.kind() == request.TxnFinish && f.call != first })
	s.run(first)
	s.begin(s.reading(transaction, []string{s.accounts[1], s.notes[1], s.notes[3]}))
	s.advance(5 * millisecond)
	s.run(s.set(s.notes[2], s.notes[1]))
	s.run(s.set(s.notes[3]))
	s.release(awaited)
	s.advance(20 * millisecond)
}

// absentInBothFetches creates an account after a read's first Fetch of it, and deletes it before the second Fetch.
// The other shard is read twice in between. A restart may then make the shard forget when the key was removed (X12).
func absentInBothFetches(s bankScene) {
	fetches := func(id ident.ShardID, second bool) *gate {
		return s.holdIf(func(f *flight) bool {
			return f.kind() == request.Fetch && f.step.Pin.Shard == id && f.step.Request.GetFetch().OmitValues == second
		})
	}
	firstOfOther, secondOfHome := fetches(otherShard, false), fetches(homeShard, true)
	s.begin(s.reading(transaction, s.accounts))
	s.advance(20 * millisecond)
	s.run(s.pay(s.accounts[1], s.accounts[0]))
	s.release(firstOfOther)
	s.awaitHeld(secondOfHome)
	s.advance(20 * millisecond)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	if s.odds(0.7) {
		s.advance(30 * millisecond) // time for the followers to apply the transfer
		s.restart(homeShard)
	}
}

// expiryUnderSharedLock lets a record expire after an undecided transaction has compared it. A second transaction
// that finds the record expired must not be ordered before the first (X3).
func expiryUnderSharedLock(s bankScene) {
	expiring := s.set(s.notes[1])
	expiring.txn.ThenOps[0].GetWrite().GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 30}}
	s.run(expiring)
	decides := s.hold(request.TxnDecide)
	relying := s.set(s.notes[0])
	relying.compare(s.bank, s.notes[1])
	s.begin(relying)
	s.awaitHeld(decides)
	s.advance(40 * millisecond)
	s.begin(s.reading(transaction, s.notes[:2]))
	s.advance(25 * millisecond)
}

// latePrepare delivers a TxnPrepare again after its part is finished, while the deciding shard still has the record
// of the commit (X10).
func latePrepare(s bankScene) {
	prepares, forgets := s.hold(request.TxnPrepare), s.hold(request.TxnForget)
	s.begin(s.set(s.notes[0], s.notes[1]))
	s.awaitHeld(prepares)
	if s.failure != "" {
		return
	}
	late := *prepares.held[0]
	late.write, late.respond = nil, func(*kvpb.Response) {}
	s.release(prepares)
	s.awaitHeld(forgets)
	late.try()
	s.advance(10 * millisecond)
	s.run(s.reading(plainCall, s.notes[1:2]))
}

// slowFirstAttempt holds back a transaction's first attempt until a retry has been rolled back. It then removes the
// cause of the rollback, and lets the first attempt go on (X10).
func slowFirstAttempt(s bankScene) {
	c := s.set(s.notes[0], s.notes[1])
	c.guarded(s.bank, c.txn.ThenOps[1])
	c.session = s.newTeller().nextSession()
	s.run(s.set(s.notes[1]))
	slow := s.holdIf(func(f *flight) bool { return f.call == c && f.router == s.routers[0] })
	s.begin(c).sendTo(s.routers[1])
	s.awaitEnd(c)
	removal := s.newCall(transaction)
	removal.txn.ThenOps = []*kvpb.TxnOp{deleteOp(s.notes[1])}
	s.run(removal)
	s.release(slow)
	s.advance(30 * millisecond)
}

// forgottenCommit loses the answer to a TxnDecide. The router asks for the decision only after the transaction has
// been reported as abandoned, finished and forgotten. By then the router has no time for another attempt (X9, X10).
func forgottenCommit(s bankScene) {
	s.limit = 2 * abandonAfter
	s.routers[0].dead = true // the restarted router gets the new time limit
	s.startRouter(0)
	c := s.pay(s.accounts[0], s.accounts[1])
	decides := s.hold(request.TxnDecide)
	s.begin(c)
	s.awaitHeld(decides)
	s.release(decides)
	repeats := s.holdIf(func(f *flight) bool { return f.call == c && f.attempts.Count > 0 && f.kind() == request.TxnDecide })
	s.hold(request.TxnPrepare)
	s.faults.loss = 1
	s.awaitAnswered(request.TxnDecide)
	s.faults.loss = 0
	s.advance(2 * s.limit)
	s.release(repeats)
	s.advance(s.limit)
}

// homeSplits splits the shard that has committed a transaction, after the transaction's router has died. One of the
// children must report the commit (X11).
func homeSplits(s bankScene) {
	s.hold(request.TxnAbort, request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.routers[0].die()
	if !s.beginSplit(homeShard) || !s.awaitSplit(homeShard, stateDone, sceneTimeout) {
		s.fail("the home does not split: %s", s.unfinishedSplit())
	}
}
