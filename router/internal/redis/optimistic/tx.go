package optimistic

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// Tx is the view of the keys that the jobs of one round read and change. The goroutine of the round owns it, and a
// job may use it only during its own run.
//
// A Tx has three layers:
//
//   - Tx.reads holds the records as the shards have returned them. Prefetching may add records that no job uses.
//   - Tx.entries holds the current state of each key that a job has used, including the round's uncommitted writes.
//   - Tx.accepted holds the writes of the jobs that have succeeded, in the form in which the commit sends them.
//
// The round calls Tx.begin before each job, and Tx.accept or Tx.rollBack after the job. Tx.restart empties the Tx for
// the next attempt.
//
// Invariants:
//
//   - The commit verifies every key that a job has read, and every range that it has listed. It does not verify a key
//     that was only overwritten or only prefetched. So a useless prefetch causes no conflict.
//   - A key is loaded at most once per attempt, so all jobs of the attempt see the same version of it.
//   - The memory budget is charged before data is added.
type Tx struct {
	// runner is the Runner that runs the round. It is nil during the trial run of a job without declared keys. That
	// run only finds a key by which to choose the job's queue (Runner.locate).
	runner *Runner
	// unconfirmed is true if leaders answer this attempt's reads without confirming their leadership. The reads may
	// then already be stale when they arrive (X23).
	unconfirmed bool
	// restarted is true after the first attempt. Later attempts make no speculative reads.
	restarted bool
	// chunkConflicts counts, over all attempts, the strings that have changed before their chunks were read.
	chunkConflicts int
	// claimed is what the round has claimed. It does not change while a job runs.
	claimed claimedKeys
	// newlyClaimed is true during the first attempt after the round has claimed its keys. Writes that were sent
	// before the claim can still change those keys. So validateDuring keeps checking a long-running job for stale
	// reads, even if the job has read nothing new since the last check.
	newlyClaimed bool
	// freezeID names the attempt's freeze, or is zero (freeze.go).
	freezeID uint64
	// fromSnapshot is true if the attempt began with a snapshot of the round's keys (snapshot.go).
	fromSnapshot bool
	// usedCache is true if the round has used a key that is eligible for caching. The round must then update the
	// cache after its commit.
	usedCache bool
	// namespace is the namespace ID of the job that ran last. After the commit, the round's records are cached under
	// this ID.
	namespace uint64
	// lastStart is the latest time at which this attempt may run a job or send its commit.
	lastStart time.Time
	// deadline is the time by which all requests of this attempt end.
	deadline time.Time
	// user is the user towards whose share of the stores the attempt's reads count.
	user string
	// clock is the time from which TTLs count in this attempt.
	clock clock
	// failed holds the errors of this attempt's failed reads, by the partition hash of the key.
	failed map[partition.Hash]*kvpb.ErrorDetail

	// "contention" tracks which jobs cause the round's conflicts. It survives a reset of the Tx, because it compares
	// the reads of consecutive attempts.
	contention contention
	// accepted holds the writes of the jobs that have succeeded in this attempt.
	accepted changes
	// absences holds the watched absences that the commit must check.
	absences absences
	// nodes holds the parts of collections (B+tree nodes) that this attempt has fetched or changed.
	nodes nodes
	// pages holds the key ranges that this attempt has read by scans.
	pages pageReader
	dry   dryRuns
	// chance holds the random seed and the times of the current job's runs.
	chance chance
	// The field "predicted" lists the scripts for which this attempt has already guessed which keys to prefetch. It
	// keeps Tx.predict from handling the same script twice.
	predicted []any
	// waits counts how often jobs have waited for reads during their runs.
	waits int
	// waited is the total time that the jobs of this attempt have waited for reads.
	waited time.Duration

	// job is the job that runs now. The following fields, up to the mutex, describe that job.
	job *Job
	// limit is the number of keys and operations up to which the current job may grow the commit.
	limit limit
	// first is the key at which Runner.locate has stopped a job without declared keys. It selects the job's queue.
	first []byte
	// rerun is true if the job's previous run was aborted to wait for a slow read, and the job is running again.
	rerun bool
	// wrote is true if the job has written a key in this run.
	wrote bool
	// readFailed is true if one of the job's reads has failed. Before the round reports a job's error, it normally
	// checks whether stale data caused that error. A failed read needs no such check.
	readFailed bool
	// ttlFromRead is true if the job has read a TTL. The job's new TTLs then start at the time of that read instead
	// of at the commit. This keeps a job that reads a TTL and writes it back from extending the key's life
	// (clock.go).
	ttlFromRead bool
	// records is the adapter through which effect.Evaluator runs the job's current command on this Tx.
	records records
	// opRefusal is the reason for which the op of the job's last request was refused, or zero.
	opRefusal collection.Reason
	worked    work.Units
	// pacer shares the CPU between this run and others.
	pacer scheduler.Pacer
	// savepoint can undo the job's current command.
	savepoint savepoint
	// renames holds the job's renames of collections, in order.
	renames []rename
	// example records the reads that the current job has had to wait for. Tx.predict takes them as an example of what
	// later calls of the same script will read, and prefetches keys for those calls.
	example readahead.Example
	// commitCost is the work that the job's writes will cause in the stores.
	commitCost commitCost
	large      large

	// mu lets validateDuring read the Tx from another goroutine while a job runs. The job must hold the mutex to
	// change any of these fields: reads, readBytes, entries, compared, speculative, wide, listed, large.on, lastStart, deadline.
	mu sync.Mutex
	// compared is the number of keys whose versions the commit checks. These are all keys in tx.entries, except those
	// that were overwritten without being read.
	compared int
	// validated is how many keys the jobs had read at the last successful check for stale reads. tx.compared is how
	// many they have read now. If the two are equal, every read has been checked.
	validated int
	// speculative is true if a job of this attempt has used a speculative read.
	speculative bool
	// wide is true if the current job has too many keys for the commit to check each for changes. The commit checks
	// whole key ranges instead (wide.go).
	wide bool
	// listed holds the ranges that the jobs have listed, and listedBefore those of the jobs before the current one.
	listed, listedBefore listedRanges

	*tables

	size
	// readBytes is the total size of the values in tx.reads.
	readBytes int
	// held is the number of bytes that the Tx has reserved in the memory budget.
	held int
}

// tables are the maps of a Tx. They take 3 KiB even with one key, so maps that have stayed small are reused through
// the pool spareTables.
type tables struct {
	// reads holds the record of each key that this attempt has read, whether or not a job has used it.
	reads map[string]read
	// entries holds the current state of each key that a job of this attempt has used.
	entries map[string]entry
	// undo is used to roll the current job back. For each key that the job has updated in tables.entries, it holds
	// the previous value, or a zero entry if there was none.
	undo map[string]entry
	// grown is true if a map has held more than maxReusedKeys keys. The tables are then not reused.
	grown bool
}

var spareTables = sync.Pool{New: func() any {
	return &tables{reads: map[string]read{}, entries: map[string]entry{}, undo: map[string]entry{}}
}}

// read is the record of a key before any write of the round. Its GetResponse is nil if the record has been requested
// but has not arrived.
type read struct {
	*kvpb.GetResponse
	// snapshot is true if the shard returned this record when it rejected the previous commit for a conflict, or
	// in a snapshot. All such records were read at the same moment, and so are consistent with each other.
	snapshot bool
	// speculative is true if the record comes from the cache and not from the shard.
	speculative bool
	// paged is true if the record comes from a range scan.
	paged bool
	// reused is true if the record was carried over from the previous attempt. It is thus older than all reads of
	// this attempt.
	reused bool
}

// entry is the current state of a key that a job of the round has used.
type entry struct {
	key  []byte
	hash partition.Hash
	// blind is true if the key was overwritten without being read. The commit does not check such a key for changes.
	blind  bool
	exists bool
	typ    collection.Type
	// value is the value of a string. For a collection it is the head.
	value []byte
	// tree identifies the B+tree that stores the key's collection, if the round has created or renamed that
	// collection. Otherwise it is zero, and the key itself identifies the tree. entry.treeID returns the right ID in
	// both cases.
	tree treeID
	// derivation is set if the collection is a sorted set that its shard may prune during the attempt.
	derivation *derivation
	// expiryMs is the Unix time at which the key expires, or zero. Use clock.expiryOf to read it.
	expiryMs uint64

	// written is true if any job of the attempt has written the key.
	written bool
	// newExpiry is the last expiry that a job of the attempt has set, or nil.
	newExpiry *kvpb.Expiry
	// change is what the current job has done to the key.
	change
}

func newTx(r *Runner) *Tx {
	return &Tx{runner: r, clock: newClock(), tables: spareTables.Get().(*tables)}
}

// close releases the memory of a Tx, which must not be used afterwards.
func (tx *Tx) close() {
	tx.reset()
	if !tx.grown {
		clear(tx.undo)
		spareTables.Put(tx.tables)
	}
	tx.tables = nil
}

// addRead stores the record of a key in tx.reads. It fails if the memory budget is exhausted.
func (tx *Tx) addRead(key []byte, r read) error {
	if err := tx.reserve(len(r.GetValue())); err != nil {
		return err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.reads[string(key)] = r
	tx.readBytes += len(r.GetValue())
	return nil
}

// reserve grows the Tx's reservation in the memory budget to cover all that it holds, plus n bytes.
func (tx *Tx) reserve(n int) error {
	need := max(tx.held, tx.bytes()+n)
	if !tx.runner.config.Budget.TryGrow(tx.held, need) {
		return tx.NoMemory(budget.Cost(need) - budget.Cost(tx.held))
	}
	tx.held = need
	return nil
}

func (tx *Tx) bytes() int {
	return len(tx.reads)*readOverhead + len(tx.entries)*entryOverhead + tx.readBytes + tx.memory() + tx.nodes.bytes +
		tx.pages.bytes + tx.pages.ofAllBytes + tx.chance.bytes() + tx.listed.bytes
}

// lookUp checks that the current job may use a key, and returns the key's state in the Tx without reading from a
// shard. If no job of the attempt has used the key, the state is empty and "used" is false. Every access to a key
// begins here.
func (tx *Tx) lookUp(key []byte) (e entry, used bool, err error) {
	if tx.runner == nil {
		tx.first = key
		return e, false, errLocated
	}
	e, used = tx.entries[string(key)]
	if !used {
		e = entry{key: key, hash: partition.Of(key)}
	}
	if tx.dry.on {
		return e, used, tx.dry.access(tx, key)
	}
	if tx.large.inPieces && e.hash != tx.large.hash {
		return e, used, tx.tooManyBytes(MaxCommitBytes)
	}
	if !used {
		tx.widen(&e)
	}
	return e, used, tx.job.enter(key, e.hash)
}

// load returns the current state of a key. If no job of the attempt has used the key yet, load reads it. The commit
// will then check that the key is unchanged.
func (tx *Tx) load(key []byte) (entry, error) {
	e, used, err := tx.lookUp(key)
	if err != nil {
		return entry{}, err
	}
	if !tx.dry.on {
		tx.contention.noteRead(tx.job, key)
	}
	if used {
		return e, nil
	}
	if noEntry, err := tx.pages.load(tx, key); noEntry || err != nil {
		return e, err
	}
	if tx.reads[string(key)].GetResponse == nil && !tx.speculate(tx.job, key) {
		if err := tx.fetchOne(lookup{key: key, job: tx.job}, e.hash); err != nil {
			return entry{}, err
		}
	}
	if len(tx.dry.unused) > 0 {
		tx.dry.use(tx, nodeID{treeID: treeID{storedAt: string(key)}})
	}
	r := tx.reads[string(key)]
	if r.speculative {
		tx.useSpeculativeRead()
	} else {
		tx.clock.learn(e.hash, r.GetResponse)
	}
	e.exists, e.value, e.expiryMs = r.Found, r.Value, r.ExpiryMs
	e.typ = collection.Type(r.Type)
	if awaitsPrune(r.GetResponse) {
		e.derivation = &derivation{head: r.Value}
	}
	return e, tx.store(e)
}

// store replaces the entry of a key, and saves the previous entry for a rollback. It fails if the Tx would exceed its
// size limit or the memory budget.
func (tx *Tx) store(e entry) error {
	key := string(e.key)
	old, used := tx.entries[key]
	keys, grown := len(tx.entries), tx.replacing(&old, &e)
	if !used {
		keys++
	}
	tx.grown = tx.grown || keys > maxReusedKeys
	if !tx.dry.on {
		if err := tx.checkOrUsePieces(keys, grown); err != nil {
			return err
		}
	}
	if err := tx.reserve(grown.memory() - tx.memory()); err != nil {
		return err
	}
	if _, saved := tx.undo[key]; !saved {
		tx.undo[key] = old
	}
	tx.mu.Lock()
	tx.entries[key] = e
	if !used && !e.blind {
		tx.compared++
	}
	tx.mu.Unlock()
	tx.size = grown
	return nil
}
