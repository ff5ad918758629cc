/*
 * An old copy of a data directory never acts (R1 in docs/internals/recovery.md).
 *
 * One store has three witnesses: the placement driver and the two other stores of its group. Its
 * directory is copied at any moment, and put back at any later one. The store starts, meets its
 * witnesses and is killed in any order.
 *
 * A directory "lacks" what a witness knows if that witness has accepted a boot, or heard of a sync,
 * after the copy was made. The promises are:
 *   - The store never acts if its directory lacks what the driver and one other store know.
 *   - It never acts after it has learned of a refusal.
 *   - A directory that was never replaced is never refused.
 *
 * Bounds: BOOTS starts, and SYNCS syncs beside those of the starts.
 */

#define R1_ANCESTORS        1
#define R1_NONCE            2
#define R1_SYNCED_SEQUENCE  3
#define R1_REFUSAL_PERSISTS 4
#define R1_WITNESSES        5

#include "rules.pml"

#define PD 0

typedef Directory {
	byte boot;
	byte nonce[BOOTS + 1];    /* by boot */
	byte sequence[BOOTS + 1]; /* by boot: the syncs of that boot which the directory holds */
	bool refused
}

typedef Witness {
	byte boot, nonce, sequence;
	bool accepts; /* the running process */
	bool ahead    /* it knows something that the copy lacks */
}

Directory disk, copy;
Witness witness[3];
byte starts, syncs, i;
bool running, copied, restored;
bool changed;    /* the original has started or synced since it was copied */
bool wasRefused;

inline assign(to, from) {
	to.boot = from.boot;
	to.refused = from.refused;
	for (i : 0 .. BOOTS) {
		to.nonce[i] = from.nonce[i];
		to.sequence[i] = from.sequence[i]
	}
	i = 0
}

inline stop() {
	running = false;
	for (i : 0 .. 2) {
		witness[i].accepts = false
	}
	i = 0
}

#define sameNonce(w) (disk.nonce[witness[w].boot] == witness[w].nonce || !rule(R1_NONCE))
#define hasSynced(w) (disk.sequence[witness[w].boot] >= witness[w].sequence || !rule(R1_SYNCED_SEQUENCE))
#define descends(w)  (disk.boot >= witness[w].boot && \
	(sameNonce(w) && hasSynced(w) || disk.boot > witness[w].boot && !rule(R1_ANCESTORS)))

/* A handshake, a registration or a heartbeat. */
inline meet(w) {
	if
	:: descends(w) ->
		witness[w].boot = disk.boot;
		witness[w].nonce = disk.nonce[disk.boot];
		witness[w].sequence = disk.sequence[disk.boot];
		witness[w].accepts = true;
		witness[w].ahead = witness[w].ahead || changed && !restored
	:: else ->
		assert(restored);
		wasRefused = true;
		disk.refused = rule(R1_REFUSAL_PERSISTS);
		stop()
	fi
}

#define permitted (witness[PD].accepts || witness[1].accepts && (witness[2].accepts || !rule(R1_WITNESSES)))

active proctype Store() {
	do
	:: d_step { !running && !disk.refused && starts < BOOTS ->
		starts++;
		disk.boot++;
		disk.nonce[disk.boot] = starts;
		changed = copied;
		running = true }
	:: d_step { running && syncs < SYNCS -> syncs++; disk.sequence[disk.boot]++; changed = copied }
	:: d_step { running -> meet(PD) }
	:: d_step { running -> meet(1) }
	:: d_step { running -> meet(2) }
	:: d_step { running -> stop() }
	:: d_step { !copied -> assign(copy, disk); copied = true }
	:: d_step { copied && !restored && !running -> assign(disk, copy); restored = true }
	:: d_step { permitted ->
		assert(!wasRefused);
		assert(!(restored && witness[PD].ahead && (witness[1].ahead || witness[2].ahead))) }
	od
}
