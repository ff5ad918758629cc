/*
 * Recovery without logs, with moves and a deposed placement driver, in every order of the steps of
 * recovery_steps.pml. Store 0 leads first.
 *
 *   STORES, FIRST, TARGET  the number of stores; the voters at the start, and after the move
 *   WRITES, ELECTIONS      entries of clients; elections that depose a working leader
 *   LOSSES, POWER          lost logs; whether the power fails with them
 *   SEALS, CANCELS         attempts that begin without need; attempts that are given up
 *   MOVES, DEPOSED, FORCED instructions to move; late decisions; recoveries by an administrator
 *   JOURNALS               whether journals are never lost, so that a member that is only behind gets no snapshot
 *   ALWAYS, EARLY          whether wal.sync is always; whether leaders commit early (R95)
 *   STAGE, SWITCHES        the first stage of the majority sync (R96); how often it begins or ends
 *   DISKS                  disks that lose synced data
 *   BLACKOUT               whether all stores may lose power at once, which destroys one of them
 */

#if STAGE || SWITCHES
#define SETTLING 1
#else
#define SETTLING 0
#endif

#define ATTEMPTS    (1 + LOSSES + SEALS + CANCELS + MOVES + DISKS)
#define GENERATIONS (1 + ATTEMPTS + DEPOSED)
#define ENTRIES     (WRITES + LOSSES + DISKS + 2 * SWITCHES + 2 * MOVES * (1 + SETTLING) + STORES * CANCELS + ATTEMPTS)
#define TERMS       (2 + ELECTIONS + LOSSES + DISKS + MOVES + 2 * ATTEMPTS)

#define source self
#include "recovery_steps.pml"

byte writes = WRITES, elections = ELECTIONS, losses = LOSSES, seals = SEALS, cancels = CANCELS;
byte moves = MOVES, deposed = DEPOSED, forced = FORCED, switches = SWITCHES, disks = DISKS;
byte destroyed; /* a set */
byte earlyTo = NONE, earlyGen, earlyTerm; /* an append that carries its own commit is on its way to this store */
bool ordered; /* an instruction to move to TARGET is on its way, and no fence stops it */
Plan plan, latePlan;

#define spend(budget) (!calm && budget > 0)

/* Raft. In these macros, self is the store that takes the step. */
#define actsWithSelf(s) (store[s].gen == store[self].gen && acts(s))
#define electorate      (those(actsWithSelf) & peers(last(me(self).gen)))
#define hasQuorum(set)  quorum(set, last(me(self).gen))
#define mayLead         (has(electorate, self) && hasQuorum(electorate))
#define leads           (group(self).leader == self && mayLead)
#define leaderless      (group(self).leader == NONE)
#define settledGroup    (last(me(self).gen).outgoing == 0)

/* The next term or entry of its generation commits the entry in the usual way, or replaces it. */
inline cancelEarlyCommit(s) {
	if
	:: earlyGen == me(s).gen -> earlyTo = NONE; earlyGen = 0; earlyTerm = 0
	:: else
	fi
}

inline omitOptionally(s) {
	if
	:: s != self && has(voting, s) && hasQuorum(without(voting, s)) -> voting = without(voting, s)
	:: skip
	fi
}

inline elect() {
	voting = electorate;
	omitOptionally(0); omitOptionally(1); omitOptionally(2); omitOptionally(3);
	d_step {
		assert(me(self).gen == gen); /* no earlier generation serves */
		terms++;
		cancelEarlyCommit(self);
		leaderOf[terms] = self;
		group(self).leader = self;
		me(self).reading = !rule(R12B_READ_IN_ITS_TERM);
		for (g : 0 .. STORES - 1) {
			store[g].voted = (has(voting, g) -> terms : store[g].voted)
		}
		voting = 0
	}
}

inline commit(newVoters, newOutgoing) {
	assert(me(self).gen == gen); /* no earlier generation serves */
	append(gen, me(self).voted, newVoters, newOutgoing);
	cancelEarlyCommit(self);
	if
	:: !rule(R10_ANSWER_WHEN_APPLIED) -> group(self).exposed = group(self).end
	:: else
	fi
}

inline commitEntry() { commit(last(gen).voters, last(gen).outgoing) }

inline commitChange(newVoters, newOutgoing) {
	commit(newVoters, newOutgoing);
	generation[gen].changed = generation[gen].end
}

#if SETTLING
inline commitStage(next) {
	commitEntry();
	last(gen).stage = next;
	generation[gen].staged = generation[gen].end
}

/* R93: a change waits until the one before it is settled, and exchanges at most one voter. */
#define lowest(set) ((set) & -(set))
#define nextVoters  (rule(R93_ONE_VOTER) -> last(gen).voters & ~lowest(last(gen).voters & ~TARGET) | lowest(TARGET & ~last(gen).voters) : TARGET)
#else
#define nextVoters  TARGET
#endif
#define mayChange (me(self).applied >= group(self).changed && \
	(stageOf(state(self)) == OFF || isSettled(self, group(self).changed) || !rule(R93_CHANGE_IS_SETTLED)))

/* R95. The recipient commits when it appends, even if the leader has lost its log or sealed meanwhile. */
#define mayCommitEarly(s) (spend(writes) && leads && earlyTo == NONE && s != self && has(electorate, s) && \
	settledGroup && size(last(gen).voters) == 3 && me(self).applied >= group(self).changed)

inline sendEarlyCommit(s) { writes--; earlyTo = s; earlyGen = gen; earlyTerm = me(self).voted }

/* R7: the lowest store whose new ID waits. */
#define runsWithSelf(s) (store[s].gen == store[self].gen && runs(s))
#define joining (those(runsWithSelf) & last(me(self).gen).voters & ~group(self).ids)

inline admit(s) {
	commitEntry();
	generation[gen].ids = generation[gen].ids | only(s);
	store[s].joinAt = generation[gen].end
}

/* R18: the IDs that act, or will when their stores have begun the generation, are no quorum. */
#define outage (!quorum(generation[gen].ids, last(gen)))

/* Syncs multiply the states. A generation that no recovery can follow loses nothing, so it then need not run. */
#if (SETTLING || ALWAYS) && !defined(PROGRESS)
#define matters (me(self).gen < gen || sealing || outage || seals + losses + disks > 0)
#else
#define matters true
#endif

proctype Replica(byte self) {
	byte voting;
end:	do
	:: atomic { matters && mayLead && leaderless -> elect() }
	:: d_step { mayApply(self) && (has(peers(state(self)), self) || has(peers(last(me(self).gen)), self)) -> apply(self, me(self).applied + 1) }
	:: d_step { leads && settledGroup && has(joining, 0) -> admit(0) }
	:: d_step { leads && settledGroup && has(joining, 1) -> admit(1) }
#if STORES > 2
	:: d_step { leads && settledGroup && has(joining, 2) -> admit(2) }
#endif
#if STORES > 3
	:: d_step { leads && settledGroup && has(joining, 3) -> admit(3) }
#endif

	/* Recovery. The placement driver's decision is a step of the store that has the base. */
	:: d_step { sealing && has(S, self) && me(self).attempt < attempt -> seal(self, gen, attempt) }
	:: d_step { mayUnseal(self) -> unseal(self) }
	:: d_step { mayRecover(sealedStores) -> decide(plan, sealedStores); form(plan); ordered = false }
	:: d_step { JOURNALS && has(peers(last(gen)), self) && runs(self) && me(self).gen < gen -> seal(self, gen - 1, me(self).attempt) } /* R21 */
	:: d_step { has(peers(last(gen)), self) && mayFetch(self, gen) -> fetch(self, gen) }
	:: d_step { has(peers(last(gen)), self) && mayBegin(self) && !(JOURNALS && isBehind(self, gen)) -> begin(self) }

	/* Moves. A leader leaves a joint configuration only after it has applied it. */
	:: d_step {
		leads && settledGroup && ordered && mayChange ->
		voting = nextVoters;
		ordered = (voting != TARGET);
		generation[gen].ids = generation[gen].ids | voting & ~last(gen).voters;
		commitChange(voting, last(gen).voters);
		voting = 0
	}
	:: d_step {
		leads && !settledGroup && me(self).applied >= group(self).changed ->
		commitChange(last(gen).voters, 0);
		group(self).leader = (has(last(gen).voters, self) -> self : NONE)
	}
	:: d_step { (SETTLING || ALWAYS || S != last(gen).voters) && runs(self) && me(self).synced < me(self).applied -> sync(self, me(self).applied) }
	:: d_step {
		!sealing && generation[gen].leader != NONE && mayLeave(self) && (!(ordered && has(TARGET, self)) || !rule(R23_FENCE)) ->
		leave(self)
	}
	:: d_step { !sealing && generation[gen].leader != NONE && !has(peers(last(gen)), self) && me(self).gen + me(self).sealed != 0 && mayDiscard(self) -> discard(self) }

#if SWITCHES
	/* The majority sync (R96). */
	:: d_step { spend(switches) && leads -> switches--; voting = (last(gen).stage == ON -> ENDING : ON); commitStage(voting); voting = 0 }
	:: d_step {
		leads && last(gen).stage == ENDING && me(self).applied >= group(self).staged &&
		(isSettled(self, group(self).staged) || !rule(R96_RELAX_WHEN_SETTLED)) -> commitStage(OFF)
	}
#endif
#if EARLY
	:: d_step { mayCommitEarly(0) -> sendEarlyCommit(0) }
	:: d_step { mayCommitEarly(1) -> sendEarlyCommit(1) }
	:: d_step { mayCommitEarly(2) -> sendEarlyCommit(2) }
	:: d_step {
		earlyTo == self && acts(self) && me(self).gen == earlyGen ->
		append(earlyGen, earlyTerm, last(earlyGen).voters, 0);
		cancelEarlyCommit(self)
	}
#endif

	/* Optional events, and faults. */
	:: d_step { spend(writes) && leads -> writes--; commitEntry() }
	:: atomic { spend(elections) && mayLead && !leaderless && !leads -> elections--; elect() }
	:: d_step { !calm && leads && ordered -> ordered = false } /* a higher fence (R23 (0)) */
	:: d_step { spend(losses) && runs(self) -> losses--; loseLog(self) }
#if DISKS
	:: d_step { spend(disks) && runs(self) && me(self).synced > group(self).base -> disks--; loseSyncedData(self) }
#endif
#if BLACKOUT
	:: d_step {
		!calm && destroyed == 0 && attempt == 0 ->
		for (each : 0 .. STORES - 1) {
			losePower(each, store[each].synced)
		}
		dropState(self);
		destroyed = only(self);
		me(self).sealed = NONE; me(self).attempt = NONE /* so it takes no further step */
	}
#endif
#if POWER
	:: atomic {
		spend(losses) && me(self).gen != 0 && (runs(self) || me(self).synced < me(self).applied) ->
		voting = me(self).applied;
		do
		:: voting > me(self).synced -> voting--
		:: break
		od;
		d_step { losses--; losePower(self, voting); voting = 0 }
	}
#endif
	:: d_step { spend(deposed) && mayRecover(sealedStores) -> deposed--; decide(latePlan, sealedStores) }
	:: d_step { spend(forced) && mayForce(sealedStores) -> forced--; forcedUpTo = gen; decide(plan, sealedStores); form(plan); ordered = false }
	od
}

proctype Driver() {
end:	do
	:: d_step { !sealing && outage -> beginAttempt() }
	:: d_step { spend(seals) && !sealing -> seals--; beginAttempt() }
	:: d_step { spend(cancels) && sealing -> cancels--; cancelAttempt() }
	:: d_step { !calm && mayForm(latePlan) -> form(latePlan); ordered = false }
	:: d_step {
		spend(moves) && !sealing && !ordered && last(gen).voters != TARGET ->
		moves--;
		S = (rule(R23_ENTER_FIRST) -> S | TARGET : S); /* R23 (1) */
		ordered = true
	}
	od
}

init {
	atomic {
		d_step {
			countSizes();
			gen = 1; S = FIRST; terms = 1;
			leaderOf[0] = NONE; leaderOf[1] = 0;
			generation[1].ids = FIRST;
			last(1).voters = FIRST;
#if SETTLING
			last(1).stage = STAGE;
			last(1).syncedBy = ALL;
#endif
			store[0].reading = !rule(R12B_READ_IN_ITS_TERM);
			for (g : 0 .. STORES - 1) {
				store[g].gen = has(FIRST, g);
				store[g].voted = has(FIRST, g)
			}
		}
		run Driver();
		run Replica(0);
		run Replica(1);
#if STORES > 2
		run Replica(2);
#endif
#if STORES > 3
		run Replica(3);
#endif
	}
}

#ifdef PROGRESS
/* In the end the shard has a leader, all its voters act unless they are destroyed, and S has no other store. */
#define actsNow(s) (store[s].gen == gen && acts(s))
#define serves (!sealing && generation[gen].leader != NONE && last(gen).outgoing == 0 && S == last(gen).voters && subset(S & ~destroyed, those(actsNow)))
ltl progress { (<> calm) -> (<> ([] serves)) }
#endif
