/*
 * A copy is deleted only if others hold its acknowledged writes (R63 and R64 in docs/internals/recovery.md).
 *
 * A shard has three stores. Z applies a prefix of the first generation's log, and is then away during
 * up to RECOVERIES recoveries. The other two may return from a snapshot of their disks, and no witness
 * notices that. Z finally learns of the newest generation, and deletes or keeps its copy. It may crash
 * in between. The promises are:
 *   - Z keeps each acknowledged write that the shard has lost. The exception is a write that only a
 *     restored leader knew to be acknowledged, because Z has recorded none of its later heartbeats.
 *     With the majority sync (R96), that also holds for the heartbeats of Z itself.
 *   - Z keeps nothing unless a disk was restored or a recovery was forced.
 *
 * The other two stores are one here, with the higher of their states. An entry is its index.
 * With SETTLING, the majority sync begins at any entry.
 *
 * Bounds: WRITES entries, ELECTIONS changes of the leader, and RECOVERIES.
 */

#define R63_AHEAD_IS_KEPT        1
#define R63_LOSSY_BASE           2
#define R63_SAME_TERM            3
#define R63_EARLIER_BASES        4
#define R63_ONE_BATCH            5
#define R64_FOLLOWER_IS_EXCUSED  6
#define R64_LEADER_IS_NOT        7
#define R64_ONLY_SYNCED_IS_TOLD  8
#define R64_RECORDED             9
#define R64_SETTLED_IS_TOLD      10
#define R64_LEADER_RECORDS       11
#define R64_SETTLING_IS_EXCUSED  12
#define R64_SETTLING_IN_ANY_TERM 13

#include "rules.pml"

byte term = 1, committed;
byte termOf[WRITES + 1] = 1;   /* by index */
bool ledByZ[ELECTIONS + 2];    /* by term */
byte z, others;                /* applied and synced */
byte acknowledged;
byte owed, owedAsLeader;       /* the acknowledged writes that the first promise covers after a restore */
byte heard, recorded;          /* by Z, of the heartbeats that it has received or sent */
byte settlesFrom = WRITES + 1; /* the entry that begins the majority sync */
byte savedIndex, savedTerm;    /* the snapshot of the others */
bool restored, forced;
byte base, recoveries = 1;
bool covered, inCatalogue = true, keptRecord, deleted;

#define leaderSynced (ledByZ[term] -> z : others)
#define settles(index) ((index) >= settlesFrom)
#define answerable   (settles(leaderSynced) && others < leaderSynced -> others : leaderSynced)
#define excused      (!ledByZ[termOf[z]] || !rule(R64_LEADER_IS_NOT) || settles(z) && rule(R64_SETTLING_IS_EXCUSED))
#define knownToZ     (excused -> recorded : z)
#define termsFit     (termOf[z] == termOf[base] || !rule(R63_SAME_TERM) || settles(z) && rule(R64_SETTLING_IN_ANY_TERM))
#define lostWrites   (z > base && acknowledged > base)

inline serve() {
	do
	:: committed < WRITES -> committed++; termOf[committed] = term
	:: z < committed -> z++
	:: others < committed -> others++
	:: termOf[answerable] == term && acknowledged < answerable ->
		acknowledged = answerable;
		owedAsLeader = (ledByZ[term] -> acknowledged : owedAsLeader)
	:: !ledByZ[term] -> heard = (rule(R64_ONLY_SYNCED_IS_TOLD) -> others : committed)
	:: SETTLING && ledByZ[term] && rule(R64_LEADER_RECORDS) && answerable >= heard -> heard = (rule(R64_SETTLED_IS_TOLD) -> answerable : z)
	:: ledByZ[term] && !rule(R64_LEADER_RECORDS) -> owed = (answerable > owed -> answerable : owed)
	:: rule(R64_RECORDED) -> recorded = heard; owed = (heard > owed -> heard : owed)
	:: !rule(R64_RECORDED) -> owed = (heard > owed -> heard : owed)
	:: term <= ELECTIONS -> term++; ledByZ[term] = true
	:: term <= ELECTIONS -> term++
	:: savedTerm == 0 -> savedIndex = others; savedTerm = term
	:: break
	od
}

inline recover() {
	if
	:: savedTerm != 0 -> others = savedIndex; term = savedTerm; restored = true
	:: skip
	fi;
	base = others;
	if
	:: settles(base) || !ledByZ[termOf[base]] && term == termOf[base]   /* R22 */
	:: restored   /* the snapshot may also hold an older Z, and the recovery then has all stores */
	:: forced = true
	fi;
	do
	:: recoveries < RECOVERIES -> recoveries++
	:: break
	od
}

inline judge() {
	if
	:: recoveries > 1 && !rule(R63_EARLIER_BASES) -> covered = true   /* the newest base has passed z */
	:: else ->
		covered = z <= base || !rule(R63_AHEAD_IS_KEPT) ||
			rule(R64_FOLLOWER_IS_EXCUSED) && knownToZ <= base &&
			(!forced || !rule(R63_LOSSY_BASE)) && termsFit
	fi
}

/* A start drops each space that has no record. */
inline release() {
	inCatalogue = false;
	if
	:: keptRecord = !covered
	:: !rule(R63_ONE_BATCH)   /* it crashes before the second write */
	fi;
	deleted = !inCatalogue && !keptRecord
}

active proctype Shard() {
#if SETTLING
	select (settlesFrom : 0 .. WRITES);
#endif
	serve();
	recover();
	judge();
	release();
	assert(!(deleted && lostWrites && (!restored || forced || owed > base || owedAsLeader > base && !settles(z))));
	assert(deleted || restored || forced)
}
