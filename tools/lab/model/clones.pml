/*
 * A copy or an old record never stops or opens a serving cluster (R69, R70 and R51 in
 * docs/internals/recovery.md).
 *
 * The original has three stores, a placement driver and a router. Two stories run on it:
 *
 * Clone: all directories are copied, and start at other addresses in any order. A copied store may reach
 * the original's peers, as with a copied external etcd, or be given the original's driver. The original's
 * stores stop, start and move meanwhile, and one of them may come with the memory of another history.
 *
 * OldDriver: the driver's directory is copied at any moment, and put back at any later one. An empty
 * store may join, and the policy may be edited and the driver restarted on either directory.
 *
 * The promises are the assertions. Bounds: CHANGES edits of the policy.
 */

#define R69_MOVED_STORE_WAITS    1
#define R69_PEER_CHECKS_ADDRESS  2
#define R69_DRIVER_WITHHOLDS     3
#define R69_DRIVER_DELAYS_MOVE   4
#define R70_MAJORITY_STOPS       5
#define R70_RECORDS_BEFORE_BOOT  6
#define R70_SAME_POLICY          7
#define R51_EMPTY_STORE_NO_VOUCH 8
#define R51_MAJORITY_VOUCHES     9
#define R51_TERM_NONCE           10

#include "rules.pml"

#define has(set, i)   (((set) >> (i)) & 1)
#define count(set)    (has(set, 0) + has(set, 1) + has(set, 2))
#define within(a, b)  (((a) & ~(b)) == 0)

/* An address is HOME or MOVED in the original, and AWAY in the clone. */
#define HOME  0
#define MOVED 1
#define AWAY  2

byte running = 7;     /* the original's stores */
byte listed[3];       /* the addresses that the original's driver has */
byte cloneListed[3];  /* those that the clone's driver has */
byte knowsOther[3];   /* by store: the peers that have seen another history of it */
bool hasStranger;

#define givenOut(i) (cloneListed[i] == AWAY || !rule(R69_DRIVER_WITHHOLDS))

/* The clone of store i calls the address that store j had when it was copied. */
inline callOriginal(i, j) {
	if
	:: has(running, j) && listed[j] == HOME && (listed[i] == AWAY || !rule(R69_PEER_CHECKS_ADDRESS)) ->
		knowsOther[i] = knowsOther[i] | 1 << j
	:: else
	fi
}

/* A clone with an embedded etcd calls only its own processes. */
inline call(address) { assert(address == AWAY) }

inline stepOfClone(i, j, k) {
	if
	:: cloneListed[i] = AWAY
	:: d_step { cloneListed[i] != AWAY && !rule(R69_MOVED_STORE_WAITS) -> call(HOME) }
	:: d_step { givenOut(i) -> call(cloneListed[i]) }
	:: d_step { callOriginal(i, j) }
	:: d_step { callOriginal(i, k) }
	/* It registers with the original's driver, and from then on is that store. */
	:: d_step { !has(running, i) || !rule(R69_DRIVER_DELAYS_MOVE) -> listed[i] = AWAY }

	:: running = running & ~(1 << i)
	:: d_step { !has(running, i) && listed[i] != AWAY -> running = running | 1 << i }
	:: d_step { !has(running, i) && listed[i] == HOME -> listed[i] = MOVED }
	:: d_step { !hasStranger ->
		hasStranger = true;
		knowsOther[j] = knowsOther[j] | 1 << i;
		knowsOther[k] = knowsOther[k] | 1 << i }
	/* Neither its driver nor its peers stop a store that serves. */
	:: d_step { has(running, i) ->
		assert(listed[i] != AWAY);
		assert(count(knowsOther[i] & running) < (rule(R70_MAJORITY_STOPS) -> 2 : 1)) }
	fi
}

proctype Clone() {
	do
	:: stepOfClone(0, 1, 2)
	:: stepOfClone(1, 2, 0)
	:: stepOfClone(2, 0, 1)
	od
}

/* Records are the set of their edits, whose bits stand for nonces, and a version. */
typedef Records {
	byte edits, version;
	bool protected
}

Records driver, saved, router, copies[3];
byte changes, vouching, savedBoots, boots, knownBoots;
byte lost;            /* the edits that the old directory lacks */
bool copied, restored, outdated, emptyReported;

inline assign(to, from) {
	to.edits = from.edits;
	to.version = from.version;
	to.protected = from.protected
}

inline newTerm() {
	vouching = 0;
	emptyReported = false
}

#define covered(i) (rule(R51_TERM_NONCE) -> within(copies[i].edits, driver.edits) : copies[i].version <= driver.version)
#define hasLost(i) ((copies[i].edits & lost) != 0)
#define vouched    (count(vouching) >= (driver.protected || !rule(R51_MAJORITY_VOUCHES) -> 1 : 2) || \
	emptyReported && !rule(R51_EMPTY_STORE_NO_VOUCH))
#define successor  (driver.version > router.version && (within(router.edits, driver.edits) || !rule(R70_SAME_POLICY)))

inline heartbeat(i) {
	if
	:: has(boots, i) && !has(knownBoots, i) ->
		assert(rule(R70_RECORDS_BEFORE_BOOT)); /* otherwise the refusal ends the store */
		outdated = true
	:: else ->
		if
		:: covered(i) ->
			assert(!hasLost(i)); /* old records replace no newer copy */
			assign(copies[i], driver);
			vouching = vouching | 1 << i
		:: else ->
			assert(restored);
			outdated = true
		fi
	fi
}

proctype OldDriver() {
	do
	:: d_step { changes < CHANGES -> driver.edits = driver.edits | 1 << changes; changes++; driver.version++; driver.protected = true }
	:: d_step { changes < CHANGES -> driver.edits = driver.edits | 1 << changes; changes++; driver.version++; driver.protected = false }
	:: d_step { !restored -> boots = 1; knownBoots = 1 }
	:: d_step { !copied -> assign(saved, driver); savedBoots = knownBoots; copied = true }
	:: d_step { copied && !restored ->
		lost = driver.edits & ~saved.edits;
		assign(driver, saved);
		knownBoots = savedBoots;
		restored = true;
		newTerm() }
	:: d_step { newTerm() }
	:: emptyReported = true
	:: d_step { !outdated -> heartbeat(0) }
	:: d_step { !outdated -> heartbeat(1) }
	:: d_step { !outdated -> heartbeat(2) }
	/* A router that starts is not opened by records which lack an edit that most stores have. */
	:: d_step { !outdated && vouched ->
		assert(driver.protected || hasLost(0) + hasLost(1) + hasLost(2) < 2);
		assign(router, driver) }
	/* A router that runs is opened only by a driver that has all of its edits. */
	:: d_step { !outdated && vouched && router.protected && !driver.protected && successor ->
		assert((router.edits & lost) == 0);
		assign(router, driver) }
	od
}

init {
	if
	:: run Clone()
	:: run OldDriver()
	fi
}
