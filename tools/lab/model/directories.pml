/*
 * The files of a replaced store are deleted only if the other stores hold their writes (R66 in
 * docs/internals/recovery.md).
 *
 * All volumes of a cluster are copied at one moment. At any later one, the placement driver and the other
 * stores may return to their copies, and a forced recovery may lose writes. One store starts on either of
 * its two directories, in any order. Whenever it is stopped, either directory may be judged.
 *
 * The promises are:
 *   - A directory that is judged to be covered has no acknowledged write that the other stores lack.
 *     The exception is a summary that lags, if the store has not registered since the others went back.
 *   - Without a restore, a forced recovery or a crash of a refused start, both directories are covered
 *     once their ends are known.
 *
 * Bounds: BOOTS starts and WRITES writes.
 */

#define R66_SAME_NONCE      1
#define R66_NOT_AHEAD       2
#define R66_BOOT_BEFORE_ACT 3
#define R66_PASSIVE_BOOT    4
#define R66_WITNESSED       5
#define R66_NO_LOSS_SINCE   6
#define R66_NO_KEPT_COPIES  7

#include "rules.pml"

typedef Directory {
	byte boot;
	byte nonce[BOOTS + 1];    /* by boot */
	byte sequence[BOOTS + 1]; /* by boot: the writes of that boot */
	byte writes;              /* a set */

	/* The summary. */
	byte last;      /* the last boot that may have acted; its end is unknown while it equals boot */
	byte witnessed; /* the writes that the other stores had synced before the restore */
	byte losses;    /* its generation: the forced recoveries that it has followed */
	bool keeps
}

/* The placement driver and the other stores have the same form: what is registered, and what they hold. */
#define CLUSTER  2
#define SNAPSHOT 3
Directory d[4];

byte mounted, starts, written, i;
bool running, copied, restored, registeredSince, lagged, forced, crashed;

inline copyBoots(to, from) {
	d[to].boot = d[from].boot;
	for (i : 0 .. BOOTS) {
		d[to].nonce[i] = d[from].nonce[i];
		d[to].sequence[i] = d[from].sequence[i]
	}
	i = 0
}

inline copyAll(to, from) {
	copyBoots(to, from);
	d[to].writes = d[from].writes;
	d[to].last = d[from].last;
	d[to].witnessed = d[from].witnessed;
	d[to].losses = d[from].losses;
	d[to].keeps = d[from].keeps
}

#define disk       d[mounted]
#define cluster    d[CLUSTER]
#define holdsMore  ((disk.writes & ~cluster.writes) != 0)
#define isCurrent  (disk.nonce[cluster.boot] == cluster.nonce[cluster.boot] && disk.sequence[cluster.boot] >= cluster.sequence[cluster.boot])

#define sameBoot(b)   (disk.nonce[b] == cluster.nonce[b] || !rule(R66_SAME_NONCE))
#define hasRegistered (disk.last >= cluster.boot && sameBoot(cluster.boot))
#define notAhead      (disk.last < disk.boot && disk.sequence[disk.last] <= cluster.sequence[disk.last] || !rule(R66_NOT_AHEAD))
#define isEarlier     (disk.last < cluster.boot && sameBoot(disk.last) && notAhead)
#define covered ((hasRegistered || isEarlier) && \
	(disk.witnessed <= cluster.witnessed || !rule(R66_WITNESSED)) && \
	(disk.losses == cluster.losses || !rule(R66_NO_LOSS_SINCE)) && \
	(!disk.keeps || !rule(R66_NO_KEPT_COPIES)))

inline begin() {
	starts++;
	disk.boot++;
	disk.nonce[disk.boot] = starts
}

active proctype Store() {
	do
	/* An accepted start. A replica that has more than the others becomes a kept copy (R63). */
	:: d_step { !running && starts < BOOTS && isCurrent ->
		begin();
		disk.last = (rule(R66_BOOT_BEFORE_ACT) -> disk.boot : disk.last);
		copyBoots(CLUSTER, mounted);
		disk.keeps = disk.keeps || holdsMore;
		disk.losses = cluster.losses;
		registeredSince = restored;
		running = true }
	/* A refused start, which ends by itself or in a crash. */
	:: d_step { !running && starts < BOOTS && !isCurrent ->
		begin();
		disk.last = (rule(R66_PASSIVE_BOOT) -> disk.last : disk.boot) }
	:: d_step { !running && starts < BOOTS && !isCurrent -> begin(); disk.last = disk.boot; crashed = true }
	:: d_step { running && written < WRITES ->
		disk.writes = disk.writes | 1 << written;
		cluster.writes = cluster.writes | 1 << written;
		written++;
		disk.sequence[disk.boot]++;
		cluster.sequence[disk.boot]++;
		cluster.witnessed = (restored -> cluster.witnessed : written) }
	:: d_step { running && !restored -> disk.witnessed = cluster.witnessed }
	:: d_step { running -> lagged = lagged || disk.witnessed < cluster.witnessed; running = false }
	:: d_step { !copied -> copyAll(1, 0); copyAll(SNAPSHOT, CLUSTER); copied = true }
	:: d_step { copied && !running -> mounted = 1 - mounted }
	:: d_step { copied && !restored && !running -> copyAll(CLUSTER, SNAPSHOT); restored = true }
	:: d_step { !forced && !running -> cluster.writes = 0; cluster.losses++; forced = true }
	:: d_step { !running ->
		assert(!covered || !holdsMore || lagged && restored && !registeredSince);
		assert(covered || restored || forced || crashed || disk.nonce[disk.boot] == cluster.nonce[disk.boot]) }
	od
}
