package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

// The scenarios in this file use two lists of keys: s.accounts, which hold money, and s.notes, which do not. In both
// lists, keys with an even index are in homeShard, and keys with an odd index are in otherShard. So it is in
// s.branch, and s.till is in otherShard.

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
		directed("rivals for the last account", rivalsForTheLastAccount),
		directed("range lock across a restart", rangeLockAcrossARestart),
		directed("snapshots between commit and finish", snapshotsBeforeFinish),
		directed("commit between the pins of a snapshot", commitBetweenPins),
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

// replicatedScene returns a scripted scenario in which each of the two shards has three stores of its own.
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

// powerFailureAfterPrepare cuts the power of otherShard after a cross-shard transfer has committed. At that time
// otherShard has prepared its write, but not yet applied it (X22).
func powerFailureAfterPrepare(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.failPower(s.storesOf(otherShard)...)
}

// powerFailureAfterDecision cuts the power of homeShard, which holds the commit record of a cross-shard transfer. It
// does so after the other shard has applied its half of the transfer.
func powerFailureAfterDecision(s bankScene) {
	forgets := s.hold(request.TxnForget)
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.awaitHeld(forgets)
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterAbort tests that an abort survives a power failure.
//   - The commit request (TxnDecide) of a cross-shard transfer is held back.
//   - A read waits too long for the transfer's lock, so its router aborts the transfer.
//   - The shard that has recorded the abort loses power.
//   - The commit request finally arrives, and must not commit the aborted attempt.
func powerFailureAfterAbort(s bankScene) {
	decides := s.hold(request.TxnDecide)
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.awaitHeld(decides)
	s.run(s.reading(plainCall, s.accounts[1:2]))
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterRepeat tests that a shard does not reveal a commit before syncing it. A transfer commits in
// homeShard while that shard cannot sync. A read that waits for the transfer's lock then asks homeShard for the
// outcome. Finally homeShard loses power, with the commit still unsynced.
func powerFailureAfterRepeat(s bankScene) {
	for _, n := range s.storesOf(homeShard) {
		n.pause(syncerLoop)
	}
	s.advance(s.shape.syncDelay) // let any sync that was scheduled before the pause finish
	s.begin(s.pay(s.accounts[0], s.accounts[1]))
	s.await("the home commits", func() bool { return !s.newest(s.accounts[0]).deleted })
	s.begin(s.reading(plainCall, s.accounts[1:2]))
	s.advance(2 * lockWait)
	s.failPower(s.storesOf(homeShard)...)
}

// powerFailureAfterFinish tests that a finished money transfer between two shards survives a power failure. It waits
// until the first shard has deleted the transaction's commit record, and then cuts the power of the second shard. The
// second shard's write must already be durable, because it cannot be redone without that record.
func powerFailureAfterFinish(s bankScene) {
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.advance(forgetEvery + 20*millisecond)
	s.failPower(s.storesOf(otherShard)...)
}

// readsBeforeFinish tests that reads never miss the write of an acknowledged transaction (X6). It sends the reads
// after the commit, but before the key's shard is told to apply the write.
func readsBeforeFinish(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.set(s.notes[0], s.notes[1]))
	for _, kind := range []callKind{plainCall, keyScan, transaction} {
		s.begin(s.reading(kind, s.notes[1:2]))
	}
	s.advance(s.between(10*millisecond, 2*lockWait))
}

// staleReadAfterRestart tests that a restarted replica respects existing transaction locks, even before it applies a
// new entry. A transaction commits, but its write to one key stays locked and unapplied. After more time than a stale
// read may lag, the key's replicas restart. A stale read must then not return the key's previous value.
func staleReadAfterRestart(s bankScene) {
	s.hold(request.TxnFinish)
	s.run(s.set(s.accounts[0], s.accounts[1]))
	s.advance(3 * staleAge)
	s.run(s.set(s.notes[1]))
	s.restart(otherShard)
	s.begin(s.reading(staleRead, s.accounts[1:2]))
	s.advance(20 * millisecond)
}

// fetchBehindLock tests that a router never returns the result of an inconsistent Fetch (X12). A Fetch reads several
// keys of one shard. The scenario makes one inconsistent like this:
//   - A Fetch of the keys A, B and C waits for a lock on A.
//   - A transaction commits a write to B, which the shard does not apply yet.
//   - A later transaction changes C.
//   - The Fetch continues. It sees the change to C, but misses the earlier change to B.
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

// absentInBothFetches tests that a cross-shard read notices a key that existed only briefly. Such a read fetches each
// key twice, to confirm that nothing has changed (X12). The scenario has these steps:
//   - The first fetch finds account A absent.
//   - Money moves from account B to A. Both fetches of B happen now.
//   - The money moves back, which deletes A.
//   - In most runs, A's shard restarts, and so forgets the deletion.
//   - The second fetch finds A absent again.
//
// The router must not return these results, because they show the money in neither account.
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

// expiryUnderSharedLock tests a key that expires while a transaction holds a shared lock on it (X3). The transaction
// has checked the key in a condition, so it must appear to commit before the expiry. A reader that finds the key
// expired must therefore also see the transaction's writes.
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

// latePrepare tests that a late duplicate of a TxnPrepare request has no effect (X10). The duplicate arrives after
// the shard has applied the transaction's writes, but before the transaction's commit record is deleted.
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

// slowFirstAttempt tests that a transaction cannot commit after its client was told that it failed (X10). It holds
// back the first attempt. A retry through another router is rolled back, because a condition is false. The scenario
// then makes the condition true, and releases the first attempt.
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

// forgottenCommit tests that a committed transaction is not reported as failed once its commit record is gone (X9,
// X10).
//
// It drops the answer to the commit request (TxnDecide), and delays the router's retry. Meanwhile the cluster
// considers the transaction abandoned, completes it, and deletes its commit record. The retry arrives so late that
// the router has no time to run the transaction again.
func forgottenCommit(s bankScene) {
	s.limit = 2 * abandonAfter
	s.routers[0].dead = true // restart the router, so that it uses the new time limit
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

// homeSplits crashes the router of a committed but unfinished transaction. It then splits the transaction's home, the
// shard that holds the commit record. One of the two new shards must inherit that record, so that the transaction
// still counts as committed (X11).
func homeSplits(s bankScene) {
	s.hold(request.TxnAbort, request.TxnFinish)
	s.run(s.pay(s.accounts[0], s.accounts[1]))
	s.routers[0].die()
	if !s.beginSplit(homeShard) || !s.awaitSplit(homeShard, stateDone, sceneTimeout) {
		s.fail("the home does not split: %s", s.unfinishedSplit())
	}
}
