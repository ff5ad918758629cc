/*
 * A change of wal.sync or raft.log loses nothing unannounced (R53 in docs/internals/recovery.md).
 *
 * Two stores stand for a majority of a shard. An administrator changes one setting at a time. Plans and
 * confirmations arrive late, stores restart, and all machines lose power at any moment.
 *
 * A store that acknowledges a write without a sync has it in the logs of both stores. A power failure
 * loses that write unless both logs are on disk. The promises are:
 *   - A write is lost only while the certain durability says that it can be.
 *   - Some store then reports a possible loss.
 *   - A step of a transaction is never lost (X22).
 *
 * Bounds: CHANGES changes, from any durability. The first power failure ends a run.
 */

#define R53_CERTAIN_FALLS_FIRST 1
#define R53_ALL_CONFIRM         2
#define R53_REVISION            3
#define R53_TIGHTEN_FIRST       4
#define R53_RELAX_LAST          5
#define R53_STOP_RELYING_FIRST  6
#define R53_ALL_LOGS_MOVE       7
#define R53_ONE_AT_A_TIME       8

#include "rules.pml"

/* A durability is a set of these. */
#define ALWAYS 1
#define DISK   2

typedef Plan {
	byte revision, assigned, certain
}

typedef Store {
	Plan pending, recorded;
	byte step;         /* of the recorder: 1 after it has begun a change, 2 after the record is synced */
	byte confirmed;    /* the revision */
	bool syncsAlways, reliesOnLogs, logOnDisk;
	bool unsyncedWrite, unsyncedStep
}

/* What the placement driver has last heard from a store. */
typedef Report {
	byte revision, assigned;
	bool logOnDisk
}

Plan plan;
byte target, changing, changes;
Store store[2];
Report report[2];
bool ended;

inline assign(to, from) {
	to.revision = from.revision;
	to.assigned = from.assigned;
	to.certain = from.certain
}

#define syncsBy(p)     ((p.assigned & ALWAYS) != 0)
#define reliesBy(i, p) (store[i].logOnDisk && (p.certain & DISK) != 0)

inline adoptRecord(i) {
	store[i].syncsAlways = syncsBy(store[i].recorded);
	store[i].reliesOnLogs = reliesBy(i, store[i].recorded);
	store[i].confirmed = store[i].recorded.revision;
	store[i].step = 0
}

inline sync(i) {
	store[i].unsyncedWrite = false;
	store[i].unsyncedStep = false
}

/* A start syncs the state, and moves the log. */
inline start(i) {
	sync(i);
	assign(store[i].pending, store[i].recorded);
	store[i].logOnDisk = (store[i].recorded.assigned & DISK) != 0;
	adoptRecord(i)
}

inline sendReport(i) {
	report[i].revision = store[i].confirmed;
	report[i].assigned = store[i].recorded.assigned;
	report[i].logOnDisk = store[i].logOnDisk
}

inline create(durability) {
	target = durability;
	plan.assigned = durability;
	plan.certain = durability;
	assign(store[0].recorded, plan);
	assign(store[1].recorded, plan);
	start(0);
	start(1);
	sendReport(0);
	sendReport(1)
}

inline change(setting) {
	changes++;
	changing = setting;
	target = target ^ setting;
	plan.revision++;
	plan.certain = (rule(R53_CERTAIN_FALLS_FIRST) -> plan.certain & target : plan.certain);
	plan.assigned = (rule(R53_STOP_RELYING_FIRST) -> target | plan.assigned & DISK : target)
}

#define mayChange(setting) (changes < CHANGES && (changing == 0 || changing == setting || !rule(R53_ONE_AT_A_TIME)))
#define confirms(i)        (rule(R53_REVISION) -> report[i].revision == plan.revision : report[i].assigned == plan.assigned)
#define allConfirm         (confirms(0) && (confirms(1) || !rule(R53_ALL_CONFIRM)))
#define hasMoved(i)        (report[i].logOnDisk == ((target & DISK) != 0) || !rule(R53_ALL_LOGS_MOVE))
#define logsSurvive        (store[0].logOnDisk && store[1].logOnDisk)
#define reportsLoss(i)     (!store[i].logOnDisk && !syncsBy(store[i].recorded))

proctype Node(byte i) {
	do
	:: d_step { !ended && store[i].step == 0 && store[i].pending.revision < plan.revision -> assign(store[i].pending, plan) }
	:: d_step { !ended && store[i].step == 0 && store[i].pending.revision > store[i].confirmed ->
		store[i].step = 1;
		store[i].syncsAlways = store[i].syncsAlways && (rule(R53_RELAX_LAST) || syncsBy(store[i].pending)) ||
			rule(R53_TIGHTEN_FIRST) && syncsBy(store[i].pending);
		store[i].reliesOnLogs = store[i].reliesOnLogs && reliesBy(i, store[i].pending) }
	:: d_step { !ended && store[i].step == 1 -> assign(store[i].recorded, store[i].pending); sync(i); store[i].step = 2 }
	:: d_step { !ended && store[i].step == 2 -> adoptRecord(i) }
	:: d_step { !ended && store[i].step == 0 -> sendReport(i) }
	:: d_step { !ended -> start(i) }
	:: d_step { !ended && !store[i].syncsAlways -> store[i].unsyncedWrite = true }
	:: d_step { !ended && !store[i].syncsAlways && store[i].reliesOnLogs -> store[i].unsyncedStep = true }
	od
}

active proctype Driver() {
	atomic {
		if
		:: create(0)
		:: create(ALWAYS)
		:: create(DISK)
		:: create(ALWAYS | DISK)
		fi;
		run Node(0);
		run Node(1)
	}
	do
	:: d_step { mayChange(ALWAYS) -> change(ALWAYS) }
	:: d_step { mayChange(DISK) -> change(DISK) }
	:: d_step { changing != 0 && allConfirm && plan.assigned != target -> plan.revision++; plan.assigned = target }
	:: d_step { changing != 0 && allConfirm && plan.assigned == target && hasMoved(0) && hasMoved(1) ->
		plan.revision++;
		plan.certain = target;
		changing = 0 }
	:: atomic { /* all machines lose power */
		ended = true;
		if
		:: !logsSurvive && (store[0].unsyncedWrite || store[1].unsyncedWrite) ->
			assert(plan.certain == 0);
			assert(reportsLoss(0) || reportsLoss(1))
		:: else
		fi;
		assert(logsSurvive || !store[0].unsyncedStep && !store[1].unsyncedStep);
		break }
	od
}
