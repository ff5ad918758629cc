/*
 * A namespace is spread while it serves (docs/internals/spreading.md).
 *
 * The namespace has one key. Its old prefix is in one shard, and its new prefix in another. A value is
 * the set of the writes that it includes. A router may have any revision of the policy, so each request
 * chooses one, and that covers routers that are cut off. A client may repeat a write at any time, and a
 * job may stop at any step. The promises are:
 *   - A prefix that serves has every acknowledged write. The exception is a write whose own shard
 *     lost power before it had synced, as with wal.sync=interval.
 *   - No write applies twice, and the key's version never falls.
 *   - Once the faults stop, the namespace serves, also if no job runs.
 *
 * Bounds: WRITES, JOBS that may run at once, RETRIES of a job, DELAYS of a message, and failures of POWER.
 */

#define G1_GATE_STOPS_WRITES      1
#define G1_COPY_NEEDS_EPOCH       2
#define G2_GATE_STOPS_READS       3
#define G2_CHECK_AFTER_READ       4
#define G3_EPOCHS_RISE            5
#define G3_OPENING_HAS_EPOCH      6
#define G4_VERSION_FLOOR          7
#define G5_LAST_ROUND             8
#define G6_SYNC_NEW               9
#define G6_SYNC_OLD               10
#define G6_NO_LOSS                11
#define G7_COMPARE_AND_SWAP       12
#define G7_DRIVER_ABORTS          13
#define G8_POLICY_AS_NEW          14
#define G8_ROUTER_OPENS           15
#define G8_JOB_OPENS_UNCOMMITTED  16
#define G9_RECALL                 17

#include "rules.pml"

#define OLD 0
#define NEW 1

/* Stages. */
#define NONE      0
#define COPYING   1
#define SWITCHING 2
#define CLEANING  3

/* Messages. The first four set a gate of that kind. */
#define OPEN    0
#define LOADING 1
#define CLOSED  2
#define MOVED   3
#define PUT     4
#define COMMIT  5

#define firstEpoch(r) ((r) * 8)
#define revisionOf(e) ((e) / 8)

typedef Shard {
	byte gate, epoch, highest;
	byte value, version, sessions
}
Shard now[2], synced[2];
byte counter[2];   /* of versions; a recovery never lowers it */
byte losses[2];

byte revision, owner;
byte stage[3 * (JOBS + RETRIES) + 1];   /* by revision */
#define isSpread (stage[revision] == CLEANING)

/* One message can be delayed for any time. Its epoch is 0 if there is none. */
byte lateKind, lateTo, lateEpoch, lateData;

byte acknowledged, seenVersion;
bool staleRead, readPassed;
byte delays = DELAYS, power = POWER, retries = RETRIES;

#define isFresh(s)    ((acknowledged & ~now[s].value) == 0 && now[s].version >= seenVersion)
#define takesReads(s) (now[s].gate < CLOSED || !rule(G2_GATE_STOPS_READS))

inline assign(to, from) {
	to.gate = from.gate; to.epoch = from.epoch; to.highest = from.highest;
	to.value = from.value; to.version = from.version; to.sessions = from.sessions
}

inline enter(next) {
	revision++;
	stage[revision] = next
}

inline store(at, data) {
	counter[at]++;
	now[at].value = data;
	now[at].version = counter[at]
}

/* The data of a gate is its version floor. */
inline apply(kind, s, itsEpoch, data, ok) {
	if
	:: kind == COMMIT -> ok = revision == revisionOf(itsEpoch) || !rule(G7_COMPARE_AND_SWAP)
	:: kind == PUT -> ok = now[s].epoch == itsEpoch || !rule(G1_COPY_NEEDS_EPOCH)
	:: kind == OPEN -> ok = itsEpoch >= now[s].epoch || !rule(G3_OPENING_HAS_EPOCH)
	:: else -> ok = itsEpoch > now[s].highest || now[s].gate == kind && now[s].epoch == itsEpoch || !rule(G3_EPOCHS_RISE)
	fi;
	if
	:: !ok
	:: ok && kind == COMMIT -> enter(CLEANING)
	:: ok && kind == PUT -> store(s, data)
	:: else ->
		now[s].gate = kind;
		now[s].epoch = (kind == OPEN -> 0 : itsEpoch);
		now[s].highest = (itsEpoch > now[s].highest -> itsEpoch : now[s].highest);
		counter[s] = (data > counter[s] && rule(G4_VERSION_FLOOR) -> data : counter[s])
	fi
}

/* The sender takes a delayed message for failed. */
inline send(kind, s, itsEpoch, data, ok) {
	if
	:: d_step { apply(kind, s, itsEpoch, data, ok) }
	:: !calm && delays > 0 && lateEpoch == 0 ->
		delays--; ok = false;
		lateKind = kind; lateTo = s; lateEpoch = itsEpoch; lateData = data
	fi
}

inline require(condition) {
	if
	:: condition
	:: else -> goto failed
	fi
}

inline call(kind, s, data) {
	send(kind, s, jobEpoch, data, ok);
	require(ok)
}

inline setGate(kind, s, floor) {
	jobEpoch++;
	call(kind, s, floor)
}

inline change(next) {
	enter(next);
	owner = _pid;
	jobEpoch = firstEpoch(revision)
}

/* A round copies the key only if it has changed. */
inline round() {
	atomic { cut = now[OLD].value; floor = counter[OLD] };
	atomic { setGate(LOADING, NEW, floor); floor = 0 };
	atomic {
		if
		:: cut != copied -> copied = 255; call(PUT, NEW, cut); copied = cut
		:: else
		fi;
		cut = 0
	}
}

inline seal(s, syncs) {
	if
	:: syncs -> assign(synced[s], now[s])
	:: else
	fi;
	require(losses[s] == lossesBefore[s] || !rule(G6_NO_LOSS))
}

active [JOBS] proctype Job() provided (!calm) {
	byte jobEpoch, closing, cut, floor, copied, lossesBefore[2];
	bool ok;

	atomic { !isSpread -> change(COPYING) };
clear:
	atomic { setGate(LOADING, NEW, 0); lossesBefore[OLD] = losses[OLD]; lossesBefore[NEW] = losses[NEW] };
	atomic { copied = 255; call(PUT, NEW, 0); copied = 0 };
copy:
	round();
	atomic { require(owner == _pid && stage[revision] == COPYING); change(SWITCHING) };
	atomic { closing = jobEpoch + 1; setGate(CLOSED, OLD, 0) };
	if
	:: rule(G5_LAST_ROUND) -> round()
	:: else
	fi;
	atomic { setGate(OPEN, NEW, 0); seal(NEW, rule(G6_SYNC_NEW)) };
	atomic { seal(OLD, rule(G6_SYNC_OLD)) };
	atomic { closing = (rule(G8_JOB_OPENS_UNCOMMITTED) -> 0 : closing); call(COMMIT, OLD, 0); closing = 0 };
	atomic { setGate(MOVED, OLD, 0) };
	atomic { call(PUT, OLD, 0); goto ended };
failed:
	atomic {
		if
		:: closing != 0 -> send(OPEN, OLD, closing, 0, ok)
		:: skip
		fi;
		closing = 0; cut = 0; floor = 0
	};
	atomic {
		retries > 0 && owner == _pid && !isSpread ->
		retries--;
		change(COPYING);
		if
		:: goto copy
		:: goto clear
		fi
	};
ended:
	skip
}

/* Each write is a bit. Its first attempt and its retries may go through different routers. */
inline write(s, w) {
	if
	:: now[s].sessions & w
	:: s == NEW && (now[OLD].sessions & w) && rule(G9_RECALL)
	:: else ->
		if
		:: now[s].gate == OPEN || !rule(G1_GATE_STOPS_WRITES) ->
			assert(isFresh(s) && (now[s].value & w) == 0);
			store(s, now[s].value | w);
			now[s].sessions = now[s].sessions | w;
			acknowledged = acknowledged | w;
			seenVersion = now[s].version
		:: else
		fi
	fi
}

active proctype Clients() {
	do
	:: d_step { write(OLD, 1) }
	:: d_step { WRITES > 1 && acknowledged != 0 -> write(OLD, 2) }
	:: d_step { isSpread -> write(NEW, 1) }
	:: d_step { isSpread && WRITES > 1 -> write(NEW, 2) }
	:: assert(!isSpread || isFresh(NEW) && now[NEW].gate == OPEN)
	/* A read of the old prefix has two steps. */
	:: d_step { staleRead = !isFresh(OLD); readPassed = takesReads(OLD) && !rule(G2_CHECK_AFTER_READ) && acknowledged != 0 }
	:: assert(!(staleRead && takesReads(OLD)) && !(readPassed && now[OLD].value == 0))
	od
}

/* A router with the policy of revision r may open a closed gate. A later switch also shows that the gate's own has ended. */
#define closedAt   revisionOf(now[OLD].epoch)
#define mayOpen(r) (now[OLD].gate == CLOSED && stage[r] != CLEANING && r != closedAt && (r > closedAt || !rule(G8_POLICY_AS_NEW)))

active proctype Repair() {
	bool ok;
	do
	:: d_step { stage[revision] == SWITCHING && rule(G7_DRIVER_ABORTS) -> enter(COPYING) }
	:: atomic {
		rule(G8_ROUTER_OPENS) && (mayOpen(0) || revision > closedAt && mayOpen(closedAt + 1)) ->
		send(OPEN, OLD, now[OLD].epoch, 0, ok);
		ok = false
	}
	od
}

inline losePower(s) {
	power--;
	losses[s]++;
	if
	:: now[s].sessions != synced[s].sessions ->
		acknowledged = acknowledged & ~(now[s].sessions & ~synced[s].sessions);
		seenVersion = 0
	:: else
	fi;
	assign(now[s], synced[s])
}

active proctype Faults() {
	bool ok;
	do
	:: d_step {
		lateEpoch != 0 ->
		apply(lateKind, lateTo, lateEpoch, lateData, ok);
		lateKind = 0; lateTo = 0; lateEpoch = 0; lateData = 0; ok = false
	}
	:: d_step { power > 0 -> assign(synced[OLD], now[OLD]) }
	:: d_step { power > 0 -> assign(synced[NEW], now[NEW]) }
	:: d_step { power > 0 && !calm -> losePower(OLD) }
	:: d_step { power > 0 && !calm -> losePower(NEW) }
	od
}

#ifdef PROGRESS
/* The jobs die when the faults stop. */
#define serves (stage[revision] != SWITCHING && (isSpread || now[OLD].gate == OPEN))
ltl progress { (<> calm) -> (<> ([] serves)) }
#endif
