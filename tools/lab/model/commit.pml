/*
 * The commit of a transaction over two shards, with dying routers and power failures
 * (docs/internals/transactions.md).
 *
 * Each shard is a linearizable state, and a power failure returns it to its last sync, which
 * recovery.pml shows. A request that was sent may arrive at any later time, any number of times, and
 * its response may be lost. Each of ATTEMPTS routers runs an attempt in the client's session.
 *
 * A second transaction, the rival, has its home in the other shard. Both have found one range of both
 * shards empty, and each creates a key of that range in its own home. So at most one may commit.
 *
 *   FAILURES  power failures      RESTARTS  deaths of the router that resolves locks
 *   RIVALS    0 or 1
 */

#include "rules.pml"

#define X1_LIMIT_REFUSES_DECIDE 1
#define X2_PREPARE_FIRST        2
#define X7_ABORT_IS_RECORDED    3
#define X8_FORGET_LAST          4
#define X8_ABORT_STAYS          5
#define X9_ABANDONED_RESOLVED   6
#define X10_PREPARE_ONCE        7
#define X10_DECIDE_ONCE         8
#define X10_OWN_ID              9
#define X10_ASK_WHEN_IN_DOUBT   10
#define X10_ABORT_NAMES_SESSION 11
#define X22_SYNC_PREPARE        12
#define X22_SYNC_DECIDE         13
#define X22_SYNC_ABORT          14
#define X22_SYNC_FINISH         15
#define X36_RANGE_COMPARED      16
#define X37_RANGE_LOCKED        17
#define X37_LOCK_IS_RELOADED    18

mtype = { COMMITTED, ABORTED }

/* Attempts are numbered from 1. */
typedef Home {
	mtype decision[ATTEMPTS + 1];
	bool late[ATTEMPTS + 1]; /* the attempt's limit has passed */
	byte session;            /* the attempt whose commit the session has stored */
	byte writes;
	bool rivalPrepared           /* the rival's part, which only compares the range */
}
typedef Participant {
	byte lock;                   /* the attempt that is prepared */
	bool prepared[ATTEMPTS + 1]; /* in its router's session */
	byte writes;
	mtype rivalDecision
}
Home home, syncedHome;
Participant other, syncedOther;

typedef Sent { bool Prepare; bool Decide; bool Abort; bool FinishCommit; bool FinishDrop; bool Forget }
Sent sent[ATTEMPTS + 1], sentByRival;

/* What routers have told the client. */
bool acknowledged;
bool refused[ATTEMPTS + 1];

/* The locks are in memory. A shard that restarts derives them from its parts. */
bool homeLostLocks, otherLostLocks;
#define rangeLockedAtHome  (home.rivalPrepared && rule(X37_RANGE_LOCKED) && !homeLostLocks)
#define rangeLockedAtOther (other.lock != 0 && rule(X37_RANGE_LOCKED) && !otherLostLocks)
#define rangeHoldsAtHome   (home.writes == 0 || !rule(X36_RANGE_COMPARED))
#define rangeHoldsAtOther  (other.rivalDecision != COMMITTED || !rule(X36_RANGE_COMPARED))

byte failures = FAILURES, restarts = RESTARTS;
hidden byte i;

#define spend(budget) (!calm && budget > 0)

inline copyHome(to, from) {
	for (i : 1 .. ATTEMPTS) { to.decision[i] = from.decision[i]; to.late[i] = from.late[i] }
	to.session = from.session;
	to.rivalPrepared = from.rivalPrepared;
	to.writes = from.writes
}

inline copyOther(to, from) {
	for (i : 1 .. ATTEMPTS) { to.prepared[i] = from.prepared[i] }
	to.lock = from.lock;
	to.rivalDecision = from.rivalDecision;
	to.writes = from.writes
}

/* X22: a store syncs before it responds. */
inline syncHome(name)  { if :: rule(name) -> copyHome(syncedHome, home) :: else fi }
inline syncOther(name) { if :: rule(name) -> copyOther(syncedOther, other) :: else fi }

/* A read of the participant's key waits while it is locked (X6). */
inline checkPromises() {
	assert(home.writes <= 1 && other.writes <= 1);                   /* at most once */
	assert(other.writes <= home.writes);                             /* whole or absent */
	assert(home.writes == 0 || other.writes == 1 || other.lock != 0 && other.lock == home.session);
	assert(!acknowledged || home.writes == 1);                       /* nothing acknowledged is lost */
	assert(home.writes == 0 || other.rivalDecision != COMMITTED);    /* isolation: no phantom */
	assert(!refused[home.session])                                   /* an attempt that was refused has no effect */
}

/* The entries. */

/* X3. A part whose comparison fails leads to no write, and so counts as refused. */
inline prepare(a) {
	if
	:: other.lock == 0 && rangeHoldsAtOther && (!other.prepared[a] || !rule(X10_PREPARE_ONCE)) -> other.lock = a; other.prepared[a] = true
	:: else
	fi
}

inline decide(a, keysFree) { /* X4 */
	if
	:: home.decision[a] != 0 || home.session != 0 && rule(X10_DECIDE_ONCE) || home.late[a] && rule(X1_LIMIT_REFUSES_DECIDE)
	:: else ->
		if
		:: keysFree && !rangeLockedAtHome -> home.decision[a] = COMMITTED; home.session = a; home.writes++
		:: else -> home.decision[a] = ABORTED
		fi
	fi;
	checkPromises()
}

inline abort(a) { /* X7 */
	if
	:: home.decision[a] == 0 && rule(X7_ABORT_IS_RECORDED) && !home.late[a] -> home.decision[a] = ABORTED
	:: else
	fi
}

inline finish(a, commits) { /* X5 */
	if
	:: other.lock == a -> other.lock = 0; other.writes = other.writes + commits
	:: else
	fi;
	checkPromises()
}

inline forget(a) { /* X8 */
	home.decision[a] = (home.decision[a] == COMMITTED || !rule(X8_ABORT_STAYS) -> 0 : home.decision[a])
}

/* Sends TxnFinish, and TxnForget when that has succeeded. A router may stop at each step. */
inline complete(a, commits) {
	sent[a].FinishCommit = sent[a].FinishCommit || commits;
	sent[a].FinishDrop = sent[a].FinishDrop || !commits;
	sent[a].Forget = sent[a].Forget || !rule(X8_FORGET_LAST)
}

inline awaitFinish(a, commits) {
	finish(a, commits);
	syncOther(X22_SYNC_FINISH);
	sent[a].Forget = true
}

#define isOwn(a) (home.session == a || home.session != 0 && !rule(X10_OWN_ID))

/* It may die, or wait for ever, before any step. */
proctype Coordinator(byte a) {
	bool commits;
	d_step { !calm -> sent[a].Prepare = true; sent[a].Decide = !rule(X2_PREPARE_FIRST) }
	if
	:: d_step { !calm && (other.lock == 0 && rangeHoldsAtOther || other.prepared[a]) -> prepare(a); syncOther(X22_SYNC_PREPARE); sent[a].Decide = true }
	:: d_step { !calm -> refused[a] = true; complete(a, false) } goto finishing /* BUSY, or no response */
	fi;
	if
	:: d_step { !calm && !home.late[a] -> decide(a, true); syncHome(X22_SYNC_DECIDE); commits = isOwn(a); acknowledged = acknowledged || home.session != 0 }
	:: d_step { !calm && !rule(X10_ASK_WHEN_IN_DOUBT) }
	:: !calm -> sent[a].Abort = true; /* in doubt (X10) */
		d_step {
			!calm ->
			abort(a);
			syncHome(X22_SYNC_ABORT);
			commits = home.decision[a] == COMMITTED || isOwn(a) && rule(X10_ABORT_NAMES_SESSION);
			acknowledged = acknowledged || commits
		}
	fi;
	d_step { !calm -> refused[a] = !commits; checkPromises(); complete(a, commits) }
finishing:
	atomic { !calm -> awaitFinish(a, commits); commits = false }
}

/* X7, X9: a router learns of a lock or of a decision to commit, even of one that is not synced. */
proctype Resolver() {
	byte a; bool commits;
idle:	atomic { a = 0; commits = false }
	if
	:: d_step { other.lock != 0 && (!calm || rule(X9_ABANDONED_RESOLVED)) -> a = other.lock; sent[a].Abort = true }
	:: d_step { home.decision[home.session] == COMMITTED -> a = home.session; sent[a].Abort = true }
	fi;
	if
	:: d_step { abort(a); syncHome(X22_SYNC_ABORT); commits = home.decision[a] == COMMITTED; complete(a, commits) }
	:: d_step { spend(restarts) -> restarts-- } goto idle
	fi;
	if
	:: d_step { awaitFinish(a, commits) }
	:: d_step { spend(restarts) -> restarts-- } goto idle
	fi;
	d_step { forget(a) }
	goto idle
}

/* Late and repeated requests of one attempt, whose responses are lost. */
proctype Network(byte a) {
end:	do
	:: d_step { !calm && sent[a].Prepare -> prepare(a) }
	:: d_step { !calm && sent[a].Decide -> decide(a, true) }
	:: d_step { !calm && sent[a].Decide -> decide(a, false) }
	:: d_step { !calm && sent[a].Abort -> abort(a) }
	:: d_step { !calm && sent[a].FinishCommit -> finish(a, true) }
	:: d_step { !calm && sent[a].FinishDrop -> finish(a, false) }
	:: d_step { !calm && sent[a].Forget -> forget(a) }
	:: d_step {
		!calm && sent[a].Decide ->
		home.late[a] = true;
		home.decision[a] = (home.decision[a] == ABORTED -> 0 : home.decision[a])
	}
	od
}

/*
 * The rival has one attempt. Its TxnDecide may arrive at any time after its part is prepared, also after
 * a router has asked for the decision in order to end that part (X7).
 */
proctype Rival() {
end:	do
	:: d_step {
		!calm && !sentByRival.Decide && rangeHoldsAtHome ->
		home.rivalPrepared = true;
		syncHome(X22_SYNC_PREPARE);
		sentByRival.Decide = true
	}
	:: d_step {
		!calm && sentByRival.Decide && other.rivalDecision == 0 ->
		other.rivalDecision = (rangeLockedAtOther -> ABORTED : COMMITTED);
		checkPromises()
	}
	:: d_step {
		home.rivalPrepared && !sentByRival.FinishDrop ->
		other.rivalDecision = (other.rivalDecision == 0 -> ABORTED : other.rivalDecision);
		syncOther(X22_SYNC_ABORT);
		sentByRival.FinishDrop = true /* a part without writes ends alike after either decision */
	}
	:: d_step { home.rivalPrepared && sentByRival.FinishDrop -> home.rivalPrepared = false }
	od
}

proctype Disks() {
end:	do
	:: d_step { spend(failures) -> copyHome(syncedHome, home) }
	:: d_step { spend(failures) -> copyOther(syncedOther, other) }
	:: d_step { spend(failures) -> failures--; copyHome(home, syncedHome); homeLostLocks = home.rivalPrepared && !rule(X37_LOCK_IS_RELOADED); checkPromises() }
	:: d_step { spend(failures) -> failures--; copyOther(other, syncedOther); otherLostLocks = other.lock != 0 && !rule(X37_LOCK_IS_RELOADED); checkPromises() }
	od
}

init {
	atomic {
		run Disks(); run Resolver();
		run Coordinator(1); run Network(1);
#if RIVALS > 0
		run Rival();
#endif
#if ATTEMPTS > 1
		run Coordinator(2); run Network(2);
#endif
	}
}

#ifdef PROGRESS
/* In the end nothing is locked, and no decision to commit is left. */
#define settled (other.lock == 0 && !home.rivalPrepared && home.decision[home.session] != COMMITTED)
ltl progress { (<> calm) -> (<> ([] settled)) }
#endif
