package optimistic

import (
	"errors"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

var errLocated = errors.New("the job has shown its first key")

// size is what entries take beyond what any entry does.
type size struct {
	commitBytes int
	writes      int // that collections add to the commit
	headBytes   int // of changed collections
	// acceptedKeys counts the keys that earlier jobs have changed, once for each job.
	acceptedKeys int
}

// replacing returns the size after an entry has changed.
func (s size) replacing(old, e *entry) size {
	before, after := old.size(), e.size()
	s.commitBytes += after.commitBytes - before.commitBytes
	s.writes += after.writes - before.writes
	s.headBytes += after.headBytes - before.headBytes
	return s
}

func (s size) memory() int { return s.commitBytes + (s.writes+s.acceptedKeys)*opOverhead + s.headBytes }

// Tx is the state of the keys as the jobs of a round see and change it.
type Tx struct {
	// Found, if a job sets it, collects the keys that exist when the job uses them, or that it creates.
	Found map[string]bool

	runner   *Runner // nil while a job is being located
	confined bool    // see confine.go
	// unconfirmed says that the reads of this attempt may be outdated when they arrive (X23).
	unconfirmed bool
	restarted   bool      // it guesses no more; see guess.go
	usedCache   bool      // it has used a key that the cache is for
	namespace   uint64    // of the last job that has run
	lastStart   time.Time // see deadline.go
	deadline    time.Time
	clock       clock
	failed      map[partition.Hash]*kvpb.ErrorDetail // reads of this attempt

	contest   contest // of all attempts
	accepted  changes
	nodes     nodes
	trial     trial
	pages     pages
	predicted []any         // functions; see predict.go
	waits     int           // for reads during runs
	waited    time.Duration // in those

	// Of the current job.
	job         *Job
	limit       limit
	first       []byte // key
	rerun       bool   // it has been suspended once
	wrote       bool
	readFailed  bool    // its error is that of the shard
	ttlFromRead bool    // see clock
	records     records // of its current command
	opRefusal   collection.Reason
	pacer       pacer
	savepoint   savepoint
	renames     []rename
	example     example
	commitCost  commitCost

	// During a run, validateDuring uses the fields below from another goroutine. So the job holds mu
	// to change reads, readBytes, entries, compared, guessed, wide or the deadline.
	mu        sync.Mutex
	compared  int  // entries that are not blind
	validated int  // compared when the run last found them unchanged; a run only adds entries
	guessed   bool // a job of this attempt has used a guess
	wide      bool // see wide.go

	*tables

	size
	readBytes int
	held      int // bytes for which the budget is charged
}

// tables are the keys of a Tx. Even with one key they take 3 KiB, so small ones are reused.
type tables struct {
	reads   map[string]read // from the shard, whether used or not
	entries map[string]entry
	undo    map[string]entry // what the current job replaced
	grown   bool             // beyond maxReusedKeys
}

var spareTables = sync.Pool{New: func() any {
	return &tables{reads: map[string]read{}, entries: map[string]entry{}, undo: map[string]entry{}}
}}

// read is a key's record in the shard.
type read struct {
	*kvpb.GetResponse
	snapshot bool // all reads with this flag show one moment
	guessed  bool
	paged    bool // a page has answered for it
	kept     bool // from the previous attempt, and so earlier than all reads of this one
}

// entry is a key that a job has used.
type entry struct {
	key      []byte
	hash     partition.Hash
	blind    bool // it was overwritten without being read
	exists   bool
	typ      collection.Type
	value    []byte // of a collection: its head
	tree     treeID // of a collection: read it through treeID()
	expiryMs uint64 // read it through clock.expiryOf

	written   bool         // by any job of the round
	newExpiry *kvpb.Expiry // the last that one of them has set
	change
}

func (e *entry) size() size {
	s := size{commitBytes: 2 * len(e.key)}
	if e.written && e.typ != collection.String {
		s.headBytes = len(e.value)
	}
	switch {
	case len(e.ops) > 0: // with a deletion before them, and an expiry after them
		s.commitBytes += len(e.key) + e.opBytes
		s.writes = len(e.ops) + 1
	case e.newValue:
		s.commitBytes += len(e.value)
	}
	return s
}

func newTx(r *Runner) *Tx {
	return &Tx{runner: r, confined: r.Confined(), clock: newClock(), tables: spareTables.Get().(*tables)}
}

// close ends the use of a Tx.
func (tx *Tx) close() {
	tx.reset()
	if !tx.grown {
		clear(tx.undo)
		spareTables.Put(tx.tables)
	}
	tx.tables = nil
}

func (tx *Tx) remember(key []byte, r read) error {
	if err := tx.reserve(len(r.GetValue())); err != nil {
		return err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.reads[string(key)] = r
	tx.readBytes += len(r.GetValue())
	return nil
}

// reserve charges the budget for n more bytes.
func (tx *Tx) reserve(n int) error {
	overhead := len(tx.reads)*readOverhead + len(tx.entries)*entryOverhead
	need := max(tx.held, overhead+tx.readBytes+tx.memory()+tx.nodes.bytes+tx.pages.bytes+n)
	if !tx.runner.config.Budget.TryGrow(tx.held, need) {
		return tx.NoMemory(budget.Cost(need) - budget.Cost(tx.held))
	}
	tx.held = need
	return nil
}

// lookUp precedes every use of a key. If no job of the round has used it, it returns an empty entry.
func (tx *Tx) lookUp(key []byte) (e entry, used bool, err error) {
	if tx.runner == nil {
		tx.first = key
		return e, false, errLocated
	}
	e, used = tx.entries[string(key)]
	if !used {
		e = entry{key: key, hash: partition.Of(key)}
	}
	if tx.trial.active {
		return e, used, nil
	}
	if tx.confined {
		return e, used, tx.checkConfined(key, e.hash)
	}
	if !used {
		if err := tx.widen(&e); err != nil {
			return e, used, err
		}
	}
	return e, used, tx.job.enter(key, e.hash)
}

// load returns the current state of a key. The commit will compare it, unless it was overwritten before.
func (tx *Tx) load(key []byte) (entry, error) {
	e, used, err := tx.lookUp(key)
	if err != nil {
		return entry{}, err
	}
	tx.contest.noteRead(tx.job, key)
	if used {
		tx.recordFound(e)
		return e, nil
	}
	if noEntry, err := tx.pages.load(tx, key); noEntry || err != nil {
		return e, err
	}
	if tx.reads[string(key)].GetResponse == nil && !tx.guess(tx.job, key) {
		if tx.trial.defers(lookup{key: key, job: tx.job}) {
			return e, tx.store(e)
		}
		if err := tx.fetchOne(lookup{key: key, job: tx.job}, e.hash); err != nil {
			return entry{}, err
		}
	}
	r := tx.reads[string(key)]
	if r.guessed {
		tx.useGuess()
	} else {
		tx.clock.learn(e.hash, r.GetResponse)
	}
	e.exists, e.value, e.expiryMs = r.Found, r.Value, r.ExpiryMs
	e.typ = collection.Type(r.Type)
	return e, tx.store(e)
}

func (tx *Tx) store(e entry) error {
	key := string(e.key)
	old, used := tx.entries[key]
	keys, grown := len(tx.entries), tx.replacing(&old, &e)
	if !used {
		keys++
	}
	tx.grown = tx.grown || keys > maxReusedKeys
	if err := tx.check(keys, grown); err != nil {
		return err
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
	tx.recordFound(e)
	return nil
}

// forget undoes the blind write with which the current job first used a key.
func (tx *Tx) forget(key []byte) {
	e := tx.entries[string(key)]
	tx.size = tx.replacing(&e, &entry{})
	delete(tx.undo, string(key))
	tx.mu.Lock()
	defer tx.mu.Unlock()
	delete(tx.entries, string(key))
}

func (tx *Tx) recordFound(e entry) {
	if tx.Found != nil && e.exists {
		tx.Found[string(e.key)] = true
	}
}

// begin starts the next job.
func (tx *Tx) begin(j *Job) {
	tx.job, tx.first, tx.Found = j, nil, nil
	tx.namespace = j.Namespace
	if j.oneHash {
		tx.first = j.Keys[0]
	}
	tx.wrote = false
	tx.commitCost = commitCost{}
	tx.readFailed = false
	tx.ttlFromRead = false
	tx.validated = 0
	tx.example.reset()
	tx.clearUndo()
}

func (tx *Tx) clearUndo() {
	clear(tx.undo)
	clear(tx.nodes.undo)
}

// rollBack discards what the current job did.
func (tx *Tx) rollBack() {
	tx.validated = 0
	tx.wide = false
	tx.nodes.restore(tx.nodes.undo)
	for key, old := range tx.undo {
		e := tx.entries[key]
		tx.size = tx.replacing(&e, &old)
		if old.key != nil {
			tx.entries[key] = old
			continue
		}
		delete(tx.entries, key)
		if !e.blind {
			tx.compared--
		}
	}
	tx.dropRenames(0)
}

// restart begins a new attempt from what a failed comparison has read.
func (tx *Tx) restart(c *conflict) {
	tx.reset()
	tx.clock = newClock()
	tx.confined = tx.confined || c.confine
	tx.unconfirmed = tx.unconfirmed && len(c.kept) > 0
	tx.restarted = true
	for i, op := range c.reads {
		_ = tx.remember(op.GetGet().Key, read{GetResponse: c.answers[i].GetGet(), snapshot: true}) // load tries again
	}
	for key, r := range c.kept {
		_ = tx.remember([]byte(key), read{GetResponse: r, kept: true}) // load tries again
	}
}

func (tx *Tx) reset() {
	tx.runner.config.Budget.Release(budget.Cost(tx.held))
	tx.readBytes = 0
	tx.size = size{}
	tx.accepted = changes{}
	tx.renames = nil
	tx.nodes = nodes{}
	tx.trial = trial{}
	tx.pages = pages{}
	tx.wide = false
	tx.predicted = nil
	tx.waited = 0
	tx.held = 0
	tx.compared = 0
	tx.guessed = false
	tx.failed = nil
	tx.job = nil
	tx.grown = tx.grown || len(tx.reads) > maxReusedKeys
	clear(tx.reads)
	clear(tx.entries)
}
