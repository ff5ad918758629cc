/*
 * The state and the steps of one shard whose logs can be lost (docs/internals/recovery.md).
 * recovery.pml takes the steps in every order, and recovery_replay.pml in that of a simulator run.
 *
 * Raft is given: each generation has one committed log, which only the latest leader extends, with a
 * quorum of replica IDs that still act. An early commit (R95) completes such a quorum later. A store that
 * is down or cut off is one that takes no step.
 *
 * The including file defines ALWAYS, which stands for wal.sync=always, and SETTLING, without which the
 * stage of the majority sync (R96) is always OFF and takes no room in the state.
 */

#include "sets.pml"
#include "rules.pml"

#define R4_VOTES_OUTLIVE_IDS   1
#define R4_POWER_LOSS_RECORDED 2
#define R10_ANSWER_WHEN_APPLIED 3
#define R12B_READ_IN_ITS_TERM  4
#define R19_SEAL_STOPS         5
#define R19_SEAL_SYNCS         6
#define R19_CURRENT_ATTEMPT    7
#define R20_HIGHEST_STATE      8
#define R20_ALL_STORES         9
#define R22_MAJORITY           10
#define R22_SAME_STORES        11
#define R22_SAME_VOTERS        12
#define R22_LEADER_SEALED      13
#define R22_NO_LATER_VOTE      14
#define R22_NO_LOST_VOTE       15
#define R23_COMPARE_AND_SWAP   16
#define R23_FENCE              17
#define R23_ENTER_FIRST        18
#define R23_LEAVE_WHEN_SYNCED  19
#define R24_LOSS_REPORTED      20
#define R24_FORCE_BY_MAJORITY  21
#define R61_WAY_TO_BASE        22
#define R61_ACROSS_GENERATIONS 23
#define R22_ANY_MAJORITY       24
#define R22_NOT_WHILE_OFF      25
#define R22_NOT_WHILE_ENDING   26
#define R22_FEW_UNACCOUNTED    27
#define R22_INTACT_DISKS       28
#define R93_MAJORITY_SYNCS     29
#define R93_CHANGE_IS_SETTLED  30
#define R93_ONE_VOTER          31
#define R96_RELAX_WHEN_SETTLED 32
#define R22_BASE_AFTER_LEAVING 33

#define OFF    0
#define ON     1
#define ENDING 2

#ifndef Index
#define Index byte
#endif

/*
 * An entry has the configuration that holds after it. outgoing is empty unless that is joint. origin is
 * the generation that committed it, which the code reads off the term. It is also set below the base.
 */
typedef Entry {
	byte term; byte voters; byte outgoing; byte origin
#if SETTLING
	byte stage;
	byte syncedBy /* the stores that have reported a sync of it, whatever has become of them */
#endif
}

typedef Generation {
	Entry log[ENTRIES + 1];
	Index base; Index end;
	Index changed; /* the last entry that changed the stores */
	byte from;     /* the generation of the state at base */
	byte leader;
	byte ids;      /* the stores that have the replica ID which the configuration lists */
#if SETTLING
	Index staged;  /* the last entry that set the stage */
#endif

	/* For the promises only. */
	Index exposed;  /* the last entry that a client has seen */
	Index promised; /* the same, less what a power failure may take */
	Index kept;     /* how much of this log the next generation has */
	bool reported;  /* the recovery that cut it has reported a possible loss */
}

typedef Store {
	byte gen; Index applied; Index synced; /* D; generation 0 is no state */
	byte voted;                            /* its highest term */
	bool powerLost; bool suspect;          /* it has lost unsynced, or synced, writes (R4, R39) */
	Index joinAt;                          /* the entry that added its new ID, which clears both */
	byte sealed; byte attempt;             /* it never acts in a generation up to sealed */
	bool reading;                          /* it has led, so a confirmed read may still be queued */
	Index shown;                           /* for the promises only: what it has shown to clients */
}

/* A formation that a placement driver has decided on. */
typedef Plan { byte attempt; byte from; Index base; byte members; byte stores; byte ids; bool loss }

Generation generation[GENERATIONS + 1];
Store store[STORES];
byte terms;
byte leaderOf[TERMS + 1];

/* The shard's record in etcd. */
byte gen; byte S; bool sealing; byte attempt;
Index leftAt; /* the configuration that was synced when a store last left S */
byte canceledGen; byte canceledAttempt;
byte forcedUpTo; /* an administrator has accepted the loss of any part of these generations */

hidden byte g, each;
hidden short i;

#define me(s)       store[s]
#define group(s)    generation[store[s].gen]
#define state(s)    group(s).log[store[s].applied]
#define last(g)     generation[g].log[generation[g].end]
#define peers(e)    (e.voters | e.outgoing)
#define quorum(set, e) (majority(set, e.voters) && (e.outgoing == 0 || majority(set, e.outgoing)))

#define runs(s)     (store[s].gen > store[s].sealed || store[s].gen > 0 && !rule(R19_SEAL_STOPS))
#define acts(s)     (runs(s) && has(group(s).ids, s))

#if SETTLING
#define stageOf(e) e.stage
/* R93, as the leader s counts. */
#define isSettled(s, index) (me(s).synced >= (index) && (majority(group(s).log[index].syncedBy, state(s).voters) || !rule(R93_MAJORITY_SYNCS)))
#else
#define stageOf(e) OFF
#define isSettled(s, index) false
#endif

/* The promises. With ALWAYS no automatic recovery reports a loss, so its base must cover all that is exposed. */

#define isKept(g, index) ((g) == gen || (g) <= forcedUpTo || (index) <= generation[g].kept)
#define lostNothing(s)   (store[s].gen == 0 || isKept(store[s].gen, store[s].shown))

inline checkPromises() {
	for (g : 1 .. gen) {
		assert(isKept(g, generation[g].promised));                /* nothing is lost unless the power failed */
		assert(isKept(g, generation[g].exposed) || generation[g].reported)  /* and then the loss is reported */
	}
	assert(those(lostNothing) == ALL)
}

inline expose(s, index) {
	me(s).shown = max(me(s).shown, index);
	group(s).exposed = max(group(s).exposed, index);
	checkPromises()
}

/* R10, R14, R93: a leader shows all that it may, which is the worst case for the promises. */
#define mayShow(s, index) (stageOf(state(s)) == OFF -> !ALWAYS || me(s).synced >= (index) : isSettled(s, index))

inline respond(s) {
	i = me(s).applied;
	do
	:: i > group(s).base && !mayShow(s, i) -> i--
	:: else -> break
	od;
	if
	:: i > group(s).base && runs(s) && leaderOf[state(s).term] == s -> expose(s, i)
	:: else
	fi
}

/* Steps of a replica. */

inline append(g0, newTerm, newVoters, newOutgoing) {
	generation[g0].log[generation[g0].end + 1].term = newTerm;
	generation[g0].log[generation[g0].end + 1].voters = newVoters;
	generation[g0].log[generation[g0].end + 1].outgoing = newOutgoing;
	generation[g0].log[generation[g0].end + 1].origin = g0;
#if SETTLING
	generation[g0].log[generation[g0].end + 1].stage = last(g0).stage;
#endif
	generation[g0].end++
}

#define mayApply(s) (runs(s) && me(s).applied < group(s).end)

inline apply(s, index) {
	me(s).applied = index;
	if
	:: me(s).joinAt != 0 && me(s).applied >= me(s).joinAt ->
		me(s).synced = (me(s).suspect -> index : me(s).synced); /* the mark does not go before the entry is on disk */
		me(s).powerLost = false; me(s).suspect = false; me(s).joinAt = 0
	:: else
	fi;
	if
	:: leaderOf[state(s).term] == s -> respond(s)
	:: leaderOf[state(s).term] != s && me(s).reading && !rule(R12B_READ_IN_ITS_TERM) -> expose(s, me(s).applied)
	:: else
	fi
}

inline sync(s, index) {
	me(s).synced = max(me(s).synced, index);
#if SETTLING
	for (i : group(s).base .. index) {
		group(s).log[i].syncedBy = group(s).log[i].syncedBy | only(s)
	}
#endif
#if SETTLING || ALWAYS
	for (each : 0 .. STORES - 1) {
		respond(each)
	}
#endif
	skip
}

inline dropID(s) {
	group(s).ids = without(group(s).ids, s); /* R6 */
	group(s).leader = (group(s).leader == s -> NONE : group(s).leader);
	me(s).joinAt = 0;
	me(s).reading = false
}

inline loseLog(s) {
	dropID(s);
	me(s).voted = (rule(R4_VOTES_OUTLIVE_IDS) -> me(s).voted : 0)
}

/* The entry at index has removed store s from the shard. */
#define removedAt(s, index) (index > 0 && !has(peers(group(s).log[index]), s) && has(peers(group(s).log[index - 1]), s))

/* The disk keeps the state up to index, which is at least what was synced. A sealed store has synced all. */
inline losePower(s, index) {
	dropID(s);
	if
	:: runs(s) && !ALWAYS ->
		me(s).voted = 0;
		/* A replica acknowledges nothing after its removal. If the removal is on its disk, it records no loss. */
		me(s).powerLost = (me(s).powerLost || rule(R4_POWER_LOSS_RECORDED) && !removedAt(s, index))
	:: else
	fi;
	me(s).applied = index;
	me(s).synced = index;
	me(s).shown = min(me(s).shown, index)
}

/* R39: the disk loses all that it has synced in this generation, and the store notices. */
inline loseSyncedData(s) {
	dropID(s);
	me(s).suspect = true;
	me(s).applied = group(s).base;
	me(s).synced = me(s).applied;
	me(s).shown = 0
}

inline dropState(s) {
	group(s).promised = max(group(s).promised, me(s).shown);
	dropID(s);
	me(s).gen = 0; me(s).applied = 0; me(s).synced = 0; me(s).shown = 0;
	me(s).powerLost = false; me(s).suspect = false
}

/* R21, R23 (3): the store is not in S, or has only an earlier generation. */
#define mayDiscard(s) (!has(S, s) || me(s).gen < gen)

inline discard(s) { dropState(s); me(s).sealed = 0; me(s).attempt = 0 }

/* R19 */
inline seal(s, inGen, inAttempt) {
	me(s).sealed = inGen;
	me(s).attempt = inAttempt;
	me(s).synced = (rule(R19_SEAL_SYNCS) -> me(s).applied : me(s).synced);
	if
	:: rule(R19_SEAL_STOPS) -> dropID(s)
	:: else
	fi
}

#define mayUnseal(s) (me(s).sealed != 0 && me(s).sealed == canceledGen && me(s).attempt <= canceledAttempt)

inline unseal(s) { me(s).sealed-- }

/* R61: a sealed member applies and syncs the next entry on the way to the base of generation p. */
#define nextOrigin(s, p) (rule(R61_WAY_TO_BASE) || me(s).applied == group(s).end -> generation[p].log[me(s).applied + 1].origin : me(s).gen)
#define joins(s, p)      (state(s).origin == generation[p].log[me(s).applied].origin && me(s).gen <= nextOrigin(s, p))
#define isBehind(s, p)   (me(s).gen != 0 && me(s).applied < generation[p].base && joins(s, p))
#define mayFetch(s, p)   (me(s).gen <= me(s).sealed && me(s).sealed < p && isBehind(s, p) && \
	(nextOrigin(s, p) == me(s).gen || rule(R61_ACROSS_GENERATIONS)))

/* The state has no entry that a recovery has left out. */
#define isOnTheWay(s) (me(s).applied <= max(group(s).kept, group(s).base))

inline fetch(s, p) {
	assert(p < gen || isOnTheWay(s));
	if
	:: nextOrigin(s, p) != me(s).gen ->
		group(s).promised = max(group(s).promised, me(s).shown);
		me(s).shown = 0;
		me(s).gen = nextOrigin(s, p);
		me(s).sealed = max(me(s).sealed, me(s).gen)
	:: else
	fi;
	me(s).applied++;
	assert(p < gen || isOnTheWay(s));
	me(s).synced = me(s).applied
}

/* R20, R21: a member starts at the base, which it has or gets by a snapshot. */
#define hasBase(s)  (store[s].gen == gen || store[s].gen == generation[gen].from && store[s].applied == generation[gen].base)
#define mayBegin(s) (me(s).gen < gen && me(s).sealed < gen && those(hasBase) != 0)

inline begin(s) {
	dropState(s);
	me(s).gen = gen;
	me(s).applied = generation[gen].base;
	me(s).synced = me(s).applied
}

/* Steps of a placement driver. */

inline beginAttempt() { sealing = true; attempt++ }

inline cancelAttempt() { sealing = false; canceledGen = gen; canceledAttempt = attempt }

#define isSealed(s) (store[s].attempt == attempt || store[s].attempt > 0 && !rule(R19_CURRENT_ATTEMPT))
#define sealedStores (S & those(isSealed))

/* The conditions of a recovery from the stores q, with the state of source, which the including file defines. */
#define notAbove(s) (store[s].gen < store[source].gen || store[s].gen == store[source].gen && store[s].applied <= store[source].applied)
#define isHighest(q) (has(q, source) && store[source].gen > 0 && (subset(q, those(notAbove)) || !rule(R20_HIGHEST_STATE)))

#define spansS(s)    (store[s].gen == gen && (peers(state(s)) == S || !rule(R22_SAME_STORES)))
#define votersAreS(s) (state(s).voters == S || !rule(R22_SAME_VOTERS) || !rule(R22_SAME_STORES))
#define noLaterVote(s) (store[s].voted <= state(source).term || !rule(R22_NO_LATER_VOTE))
#define noLostVote(s)  (!store[s].powerLost || !rule(R22_NO_LOST_VOTE))
#define lastLeader leaderOf[state(source).term]

#define coversMissing(q) ( \
	(majority(q, S) || !rule(R22_MAJORITY)) && subset(q, those(spansS) & those(votersAreS)) && /* R22 (a) */ \
	(lastLeader != NONE && has(q, lastLeader) || !rule(R22_LEADER_SEALED)) &&                  /* R22 (b) */ \
	subset(q, those(noLaterVote) & those(noLostVote)))                                         /* R22 (c) */

#define isSuspect(s) (store[s].suspect && rule(R22_INTACT_DISKS))
#define intact(q)    ((q) & ~those(isSuspect))
#define isTrusted(stage) (stage == ON || stage == OFF && !rule(R22_NOT_WHILE_OFF) || stage == ENDING && !rule(R22_NOT_WHILE_ENDING))

#define coversSettled(q) (SETTLING && rule(R22_ANY_MAJORITY) && isHighest(intact(q)) && isTrusted(stageOf(state(source))) && \
	store[source].gen == gen && (store[source].applied >= leftAt || !rule(R22_BASE_AFTER_LEAVING)) && \
	(2 * size(S & ~intact(q)) < size(state(source).voters) || !rule(R22_FEW_UNACCOUNTED)))

#define coversApplied(q) (q == intact(q) && isHighest(q) && (q == S || coversMissing(q) || majority(q, S) && !rule(R20_ALL_STORES)))

#define mayRecover(q) (sealing && (coversSettled(q) || coversApplied(q)))

/* R24 */
#define mayForce(q) (sealing && isHighest(q) && (majority(q, S) || !rule(R24_FORCE_BY_MAJORITY)))

#define lostPower(s) store[s].powerLost

inline decide(plan, q) {
	plan.attempt = attempt;
	plan.from = store[source].gen;
	plan.base = store[source].applied;
	plan.members = (plan.from == gen -> state(source).voters : generation[gen].log[generation[gen].base].voters);
	plan.stores = plan.members | only(source);
	plan.ids = plan.members & q; /* a missing member has to rejoin */
	plan.loss = (q & those(lostPower)) != 0 && !coversSettled(q) && rule(R24_LOSS_REPORTED)
}

/* R23: the record is unchanged since the decision. */
#define mayForm(plan) (plan.attempt != 0 && (sealing && plan.attempt == attempt || !rule(R23_COMPARE_AND_SWAP)))

inline form(plan) {
	for (g : plan.from .. gen) {
		generation[g].kept = (g == plan.from -> plan.base : 0);
		generation[g].reported = generation[g].reported || plan.loss
	}
	gen++;
	S = plan.stores;
	leftAt = 0;
	sealing = false;
	generation[gen].from = plan.from;
	generation[gen].base = plan.base;
	generation[gen].end = plan.base;
	generation[gen].changed = plan.base;
	generation[gen].leader = NONE;
	generation[gen].ids = plan.ids;
	last(gen).voters = plan.members;
#if SETTLING
	generation[gen].staged = plan.base;
	last(gen).stage = generation[plan.from].log[plan.base].stage;
	last(gen).syncedBy = ALL;
#endif
	for (i : 1 .. plan.base) {
		generation[gen].log[i].origin = generation[plan.from].log[i].origin
	}
	plan.attempt = 0; plan.from = 0; plan.base = 0; plan.members = 0; plan.stores = 0; plan.ids = 0; plan.loss = false;
	checkPromises()
}

/* R23 (3), but for the fence: every voter has synced the configuration that lacks the store. */
#define knowsChange(s) (store[s].gen == gen && \
	(rule(R23_LEAVE_WHEN_SYNCED) -> store[s].synced : store[s].applied) >= generation[gen].changed)
#define mayLeave(s) (has(S, s) && last(gen).outgoing == 0 && !has(last(gen).voters, s) && subset(last(gen).voters, those(knowsChange)))

inline leave(s) { S = without(S, s); leftAt = (SETTLING -> generation[gen].changed : 0) }
