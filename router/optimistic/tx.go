package optimistic

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	// A commit has a comparison and a write for each key, and must fit into one Txn (T1).
	maxKeys        = 500
	maxCommitBytes = command.MaxBatchBytes - 256<<10
	// A commit with few and small reads repeats them if it fails, which saves a round trip.
	// Larger outcomes would not be kept for retries (T4).
	maxRereadKeys  = 16
	maxRereadBytes = 16 << 10
	maxPrefetch    = 64
)

var (
	errLocated  = errors.New("the job has shown its first key")
	errNoMemory = busy("this router's memory limit for commands and replies is reached; nothing was written: try again")
	errTooLarge = kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE,
		"the transaction uses more than %d keys or writes more than %d bytes; nothing was written: split it", maxKeys, maxCommitBytes)
)

// Tx is the state of the keys as the jobs of a round see and change it.
type Tx struct {
	// Found, if a job sets it, collects the keys that exist when the job uses them, or that it creates.
	Found map[string]bool

	runner *Runner // nil while a job is being located
	hash   partition.Hash
	first  []byte // key of the current job
	rerun  bool   // the current job has been suspended once

	reads   map[string]read // from the shard, whether used or not
	entries map[string]entry
	undo    map[string]entry // what the current job replaced

	readBytes, commitBytes int
	held                   int // bytes for which the budget is charged
}

// read is a key's record in the shard.
type read struct {
	*kvpb.GetResponse
	snapshot bool // all reads with this flag show one moment
}

// entry is a key that a job has used.
type entry struct {
	key      []byte
	exists   bool
	value    []byte
	expiryMs uint64
	now      uint64 // by the shard's clock if the record had an expiry, else by the router's

	newValue  bool
	newExpiry *kvpb.Expiry // a TTL stays relative, so that it starts at the commit
}

func (e entry) written() bool { return e.newValue || e.newExpiry != nil }

func (e entry) commitBytes() int {
	if e.newValue {
		return 2*len(e.key) + len(e.value)
	}
	return 2 * len(e.key)
}

func newTx(r *Runner, hash partition.Hash) *Tx {
	return &Tx{runner: r, hash: hash, reads: map[string]read{}, entries: map[string]entry{}, undo: map[string]entry{}}
}

// prefetch reads the expected keys concurrently, so that most jobs never wait while they run.
func (tx *Tx) prefetch(jobs []*Job) (err error) {
	var keys [][]byte
	for _, j := range jobs {
		for _, key := range j.Keys {
			if _, known := tx.reads[string(key)]; !known && len(keys) < maxPrefetch && command.CheckKey(key) == nil {
				tx.reads[string(key)], keys = read{}, append(keys, key)
			}
		}
	}
	type fetched struct {
		key      []byte
		response *kvpb.Response
	}
	results := make(chan fetched, len(keys))
	for _, key := range keys {
		tx.runner.config.Start(getRequest(key), func(r *kvpb.Response) { results <- fetched{key, r} })
	}
	for range keys {
		f := <-results
		if d := f.response.GetError(); d != nil {
			err = kvpb.Error(d)
		} else if tx.readBytes < maxCommitBytes {
			_ = tx.remember(f.key, read{GetResponse: f.response.GetGet()}) // load tries again
		}
	}
	return err
}

func getRequest(key []byte) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}
}

func (tx *Tx) remember(key []byte, r read) error {
	if err := tx.reserve(len(r.GetValue())); err != nil {
		return err
	}
	tx.reads[string(key)] = r
	tx.readBytes += len(r.GetValue())
	return nil
}

// reserve charges the budget for n more bytes.
func (tx *Tx) reserve(n int) error {
	need := max(tx.held, tx.readBytes+tx.commitBytes+n)
	if !tx.runner.config.Budget.TryGrow(tx.held, need) {
		return errNoMemory
	}
	tx.held = need
	return nil
}

// load returns the current state of a key. The commit will compare it.
func (tx *Tx) load(key []byte) (entry, error) {
	switch e, used := tx.entries[string(key)]; {
	case used:
		tx.recordFound(e)
		return e, nil
	case tx.runner == nil:
		tx.first = key
		return e, errLocated
	case partition.Of(key) != tx.hash:
		return e, kvpb.Errorf(kvpb.Reason_REASON_CROSS_SHARD,
			"the keys %.64q and %.64q cannot be in one transaction; nothing was written: give them one {tag}", tx.first, key)
	}
	if tx.reads[string(key)].GetResponse == nil {
		if err := tx.fetch(key); err != nil {
			return entry{}, err
		}
	}
	r := tx.reads[string(key)]
	e := entry{key: key, exists: r.Found, value: r.Value, expiryMs: r.ExpiryMs, now: r.ExpiryMs - max(1, r.TtlMs)}
	if r.ExpiryMs == 0 {
		e.now = uint64(time.Now().UnixMilli())
	}
	return e, tx.store(e)
}

func (tx *Tx) store(e entry) error {
	key := string(e.key)
	old, used := tx.entries[key]
	growth := e.commitBytes() - old.commitBytes()
	if !used && len(tx.entries) == maxKeys || tx.commitBytes+growth > maxCommitBytes {
		return errTooLarge
	}
	if err := tx.reserve(growth); err != nil {
		return err
	}
	if _, saved := tx.undo[key]; !saved {
		tx.undo[key] = old
	}
	tx.entries[key] = e
	tx.commitBytes += growth
	tx.recordFound(e)
	return nil
}

func (tx *Tx) recordFound(e entry) {
	if tx.Found != nil && e.exists {
		tx.Found[string(e.key)] = true
	}
}

// begin starts the next job.
func (tx *Tx) begin(first []byte) {
	tx.first, tx.Found = first, nil
	clear(tx.undo)
}

// rollBack discards what the current job did.
func (tx *Tx) rollBack() {
	for key, old := range tx.undo {
		tx.commitBytes += old.commitBytes() - tx.entries[key].commitBytes()
		if tx.entries[key] = old; old.key == nil {
			delete(tx.entries, key)
		}
	}
}

// commitRequest returns nil if nothing was written and all reads show one moment.
func (tx *Tx) commitRequest() *kvpb.TxnRequest {
	txn, snapshot := &kvpb.TxnRequest{NonAtomic: true}, true // no write can be refused
	for key, e := range tx.entries {
		r := tx.reads[key]
		snapshot = snapshot && r.snapshot
		txn.Compare = append(txn.Compare, Unchanged(e.key, r.GetResponse))
		if e.written() {
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(e.request()))
		}
		if len(tx.entries) <= maxRereadKeys && tx.readBytes <= maxRereadBytes {
			txn.ElseOps = append(txn.ElseOps, write.ToTxn(getRequest(e.key)))
		}
	}
	if len(txn.ThenOps) == 0 && (snapshot || len(tx.entries) == 1) {
		return nil
	}
	return txn
}

// request returns one write with the effect of all writes to the entry.
func (e entry) request() *kvpb.Request {
	w := write.Write{Op: command.Put, Key: e.key, Value: e.value, Expiry: e.newExpiry}
	switch {
	case !e.exists:
		w = write.Write{Op: command.Delete, Key: e.key}
	case !e.newValue:
		w.Op, w.Value = command.Expire, nil
	case e.newExpiry == nil:
		w.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	}
	return w.Request()
}

// Unchanged returns the comparison that holds while a key is as it was read. Nil means absent.
func Unchanged(key []byte, was *kvpb.GetResponse) *kvpb.Compare {
	if was.GetFound() {
		return &kvpb.Compare{Key: key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Version{Version: was.Version}}}
	}
	return &kvpb.Compare{Key: key, Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}}
}

// restart begins a new attempt from what a failed commit has read.
func (tx *Tx) restart(reads []*kvpb.TxnOp, answers []*kvpb.TxnAnswer) {
	tx.reset()
	for i, op := range reads {
		_ = tx.remember(op.GetGet().Key, read{answers[i].GetGet(), true}) // load tries again
	}
}

func (tx *Tx) reset() {
	tx.runner.config.Budget.Release(budget.Cost(tx.held))
	tx.readBytes, tx.commitBytes, tx.held = 0, 0, 0
	clear(tx.reads)
	clear(tx.entries)
}
