/*
 * A split, with recoveries of the parent and of a child (docs/internals/split.md).
 *
 * Raft is given, and so is what recovery.pml shows: an automatic recovery takes a majority of sealed
 * stores that have every acknowledged write, unless the power has failed. One child stands for both.
 * A position counts the entries of the parent, and then those of the child.
 *
 *   WRITES, LOSSES, POWER  entries of clients; lost logs; whether the power fails with them
 *   COPIES, SEALS, CANCELS lost copies; recoveries that begin without need; cancellations of the split
 */

#define STORES 3
#include "sets.pml"
#include "rules.pml"

#define S11_READY_BEFORE_END    1
#define S12_NOTHING_AFTER_END   2
#define S12_FENCE_BEFORE_VOID   3
#define S14_SYNC_COVERS_END     4
#define S16_ENDED_NEEDS_PROOF   5
#define S16_CHILD_IS_PROOF      6
#define S17_COPY_ENDED_PARENT   7
#define S17_PARENT_MUST_HAVE_ENDED 8
#define S18_PROOF_STOPS_RECOVERY 9
#define S18_ENDED_IS_FINAL      10
#define S18_CHILD_NEVER_EMPTY   11
#define S22_PARENT_DROPPED_LAST 12
#define S16_PROOF_OUTLIVES_POWER 13 /* by either S14_SYNC_COVERS_END or S16_CHILD_IS_PROOF */

mtype = { BUILDING, READY, ENDED, DONE, VOID }

/* The parent's record in etcd. recovered means that a later generation serves it. */
mtype split = BUILDING;
bool sealing, recovered, endOrdered, fenceOrdered;

/* The committed logs. fenceAt and endAt are the positions of those entries, if they took effect. */
byte parentEnd, fenceAt, endAt, childEnd;
byte parentIDs = ALL, childIDs = ALL; /* the stores whose replica IDs can still act */

typedef Store {
	byte applied; byte synced; bool sealed; bool dropped; /* the parent */
	bool copy;
	bool child; byte childApplied; byte childSynced;
}
Store store[STORES];

/* For the promises only: the last acknowledged position of each log that no power failure excuses. */
byte parentShown, childShown;

byte writes = WRITES, losses = LOSSES, copies = COPIES, seals = SEALS, cancels = CANCELS;
hidden byte i;

#define spend(budget) (!calm && budget > 0)
#define me store[self]

#define parentRuns(s) (!store[s].sealed && !store[s].dropped)
#define childRuns(s)  store[s].child
#define hasCopy(s)    store[s].copy
#define isSealed(s)   store[s].sealed
#define parentQuorum  majority(parentIDs & those(parentRuns), ALL)
#define childQuorum   majority(childIDs & those(childRuns), ALL)

#define hasEnded(s) (endAt != 0 && store[s].applied >= endAt && !store[s].dropped)
/* S16 */
#define hasProof(s) (hasEnded(s) && store[s].synced >= endAt || store[s].child && rule(S16_CHILD_IS_PROOF) && rule(S16_PROOF_OUTLIVES_POWER))

inline startChild(from) {
	me.child = true;
	me.copy = false;
	me.childApplied = from;
	me.childSynced = from;
	childEnd = max(childEnd, from);
	assert(from >= parentShown) /* the child has all that its parent acknowledged */
}

/* The base is the state of self. */
#define notAbove(s)      (store[s].applied <= me.applied)
#define childNotAbove(s) (store[s].childApplied <= me.childApplied)

/* Store 0 stands for the leaders, which acknowledge. Any other store may be missing from a recovery. */
proctype Replica(byte self) {
end:	do
	/* The parent. */
	:: d_step {
		parentRuns(self) && !recovered && me.applied < parentEnd && (has(parentIDs, self) || parentQuorum) ->
		me.applied++;
		if
		:: self == 0 && me.applied != endAt && (!hasEnded(self) || !rule(S12_NOTHING_AFTER_END)) ->
			parentShown = me.applied;
			assert(childEnd == 0 || parentShown < endAt) /* the parent acknowledges nothing that its child lacks */
		:: else
		fi
	}
	:: d_step { parentQuorum && parentRuns(self) && !has(parentIDs, self) && !hasEnded(self) -> parentIDs = parentIDs | only(self) }
	:: d_step { hasEnded(self) && me.synced < endAt -> me.synced = me.applied }
	:: d_step { sealing && !me.sealed -> me.sealed = true; me.synced = me.applied }
	:: d_step { !sealing && !recovered && me.sealed -> me.sealed = false; parentIDs = without(parentIDs, self) }
	:: d_step { (split == DONE || split == ENDED && !rule(S22_PARENT_DROPPED_LAST)) && !me.dropped -> me.dropped = true }

	/* The child. It starts from the copy (S14), from a snapshot, or from the ended parent (S17). */
	:: d_step {
		hasEnded(self) && me.copy ->
		me.synced = (rule(S14_SYNC_COVERS_END) && rule(S16_PROOF_OUTLIVES_POWER) -> me.applied : me.synced);
		startChild(endAt)
	}
	:: d_step { split == ENDED && !me.child && those(childRuns) != 0 -> startChild(endAt) }
	:: d_step {
		split == ENDED && !me.child && !me.copy && rule(S17_COPY_ENDED_PARENT) && (hasEnded(self) || !rule(S17_PARENT_MUST_HAVE_ENDED)) ->
		startChild(me.applied)
	}
	:: d_step {
		me.child && me.childApplied < childEnd && (has(childIDs, self) || childQuorum) ->
		me.childApplied++;
		childShown = (self == 0 -> me.childApplied : childShown)
	}
	:: d_step { childQuorum && me.child && !has(childIDs, self) -> childIDs = childIDs | only(self) }

	/* Recovery of the parent (S18), from the stores that are sealed. */
	:: d_step {
		sealing && me.sealed && store[0].sealed && majority(those(isSealed), ALL) && subset(those(isSealed), those(notAbove)) &&
		((those(isSealed) & those(hasProof)) == 0 || !rule(S18_PROOF_STOPS_RECOVERY) || split == ENDED) ->
		assert(split != ENDED && childShown == 0); /* it takes no keys back from a child */
		sealing = false;
		recovered = true;
		split = VOID
	}

	/* Recovery of the child, in one step, from all stores. */
	:: d_step {
		split != READY && split != VOID && !majority(childIDs, ALL) && those(childNotAbove) == ALL && me.child ||
		!calm && split == ENDED && those(childRuns) == 0 && !rule(S18_CHILD_NEVER_EMPTY) ->
		assert(me.childApplied >= parentShown);
		childEnd = me.childApplied;
		for (i : 0 .. STORES - 1) {
			store[i].childApplied = (store[i].child -> childEnd : 0);
			store[i].childSynced = store[i].childApplied
		}
		childIDs = ALL
	}

	/* Faults. */
	:: d_step { spend(copies) && me.copy -> copies--; me.copy = false }
	:: atomic {
		spend(losses) && !recovered ->
		losses--;
		parentIDs = without(parentIDs, self);
		childIDs = (me.child -> without(childIDs, self) : childIDs);
		if
		:: POWER ->
			do
			:: me.childApplied > me.childSynced -> me.childApplied--
			:: me.applied > me.synced -> me.applied--
			:: break
			od;
			parentShown = (self == 0 -> min(parentShown, me.applied) : parentShown);
			childShown = (self == 0 -> min(childShown, me.childApplied) : childShown)
		:: skip
		fi
	}
	od
}


#define knowsFence(s)   (fenceAt != 0 && store[s].applied >= fenceAt)

proctype Driver() {
end:	do
	:: d_step { split == BUILDING && those(hasCopy) == ALL -> split = READY; endOrdered = true }  /* S11 */
	:: d_step { split == BUILDING && !endOrdered && !rule(S11_READY_BEFORE_END) -> endOrdered = true }
	:: d_step { split == BUILDING && those(hasCopy) != ALL -> split = VOID }
	:: d_step { split == READY && (those(hasProof) != 0 || !rule(S16_ENDED_NEEDS_PROOF)) -> split = ENDED; sealing = false }
	:: d_step { split == ENDED && those(childRuns) == ALL && childQuorum -> split = DONE }

	/* Giving up. */
	:: d_step { spend(cancels) && split == BUILDING -> cancels--; split = VOID }
	:: d_step { spend(cancels) && split == READY -> cancels--; fenceOrdered = true }
	:: d_step { split == READY && fenceOrdered && (those(knowsFence) != 0 || !rule(S12_FENCE_BEFORE_VOID)) -> split = VOID }

	:: d_step {
		!sealing && !recovered && split != DONE && (split != ENDED || !rule(S18_ENDED_IS_FINAL)) && (!majority(parentIDs, ALL) || spend(seals)) ->
		seals = (majority(parentIDs, ALL) -> seals - 1 : seals);
		sealing = true;
		split = (split == BUILDING -> VOID : split)
	}
	od
}

/* The leaders commit. An instruction may arrive at any time after it was sent. */
proctype Leaders() {
end:	do
	:: d_step { parentQuorum && endOrdered && endAt == 0 && fenceAt == 0 -> parentEnd++; endAt = parentEnd }
	:: d_step { parentQuorum && fenceOrdered && endAt == 0 && fenceAt == 0 -> parentEnd++; fenceAt = parentEnd }
	:: d_step { spend(writes) && parentQuorum -> writes--; parentEnd++ }
	:: d_step {
		spend(writes) && childQuorum ->
		assert(split != VOID); /* a child never serves beside its parent, or is discarded after it has served */
		writes--;
		childEnd++
	}
	od
}

init {
	atomic {
		d_step {
			countSizes();
			for (i : 0 .. STORES - 1) { store[i].copy = true }
		}
		run Driver(); run Leaders(); run Replica(0); run Replica(1); run Replica(2)
	}
}

#ifdef PROGRESS
/* In the end the child serves and the parent is gone, or the parent serves. */
#define serves (split == DONE && childQuorum || split == VOID && !sealing && (recovered || parentQuorum && endAt == 0))
ltl progress { (<> calm) -> (<> ([] serves)) }
#endif
