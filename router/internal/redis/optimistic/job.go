package optimistic

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Job is one transaction.
type Job struct {
	// Context is the parent of the contexts of Run. Once it has ended, Run is not called again.
	Context context.Context
	User    string
	// Namespace is the ID of the caller's. The job guesses nothing that another with its name has left (X29).
	Namespace uint64
	// Name is that of the command, for errors.
	Name string
	// Client is comparable, and equal for the jobs of one connection.
	Client any
	// Deadline is when Done is called at the latest. Default: after twice Config.RetryTime.
	// It moves if the job becomes wide.
	Deadline time.Time
	// Keys are those that Run is expected to use; it may use any others. The jobs of a user and
	// Client whose Keys all have the same hash take effect in the order of Submit.
	Keys [][]byte
	// Overwrites is set if Run reads none of its Keys.
	Overwrites bool
	// Writes is set if Run will probably write. It changes only the cost of the job (X23).
	Writes bool
	// JoinsOnly is set if the job only joins the queue that holds its hashes, without holding them itself.
	// A stream of such jobs then does not keep a queue alive (C17). They keep no order.
	JoinsOnly bool
	// After, if set, is a job that was submitted earlier and must take effect first. Both need Keys.
	After *Job
	// Run may be called several times, and only the last call counts. An error discards its
	// writes. Run must return the errors of Tx, and the cause of its context, unchanged.
	Run func(context.Context, *Tx) error
	// Trial, if set, is Run on a state that is partly guessed (C18). It must have no effect outside
	// the Tx, must use only keys that the user may read, and may be cancelled early. Run follows.
	Trial func(context.Context, *Tx) error
	// Call, if set, lets the round predict the job's undeclared keys from those of another (C25).
	Call Call
	// Enter, if set, is called within Run before it uses a hash other than that of its Keys, which
	// must all have the same. After an error the hash is not used. It must not block.
	Enter func(partition.Hash) error
	// Held, if set, returns the bytes of the budget that the job holds outside its Tx. Run is not active
	// on another goroutine meanwhile.
	Held func() int
	// Payer, if set, is charged for what the job takes in the router and in the stores.
	Payer Payer
	// Abandoned reports whether the caller has left. It must not block.
	Abandoned func() bool
	// Done is called once, with nil after the commit. It must not block.
	Done func(error)

	user      *user
	submitted time.Time
	margin    time.Duration // see lastStart
	extended  bool          // see extendDeadline
	queue     queueRef
	serial    uint64            // in the order in which jobs are queued
	asides    int               // how often it was set aside
	alone     bool              // it shares no commit
	spared    bool              // a starving round has let it pass, so it shares a commit only with such jobs
	hashes    []partition.Hash  // of the leading keys, each once
	hashSpace [1]partition.Hash // saves most jobs an allocation
	oneHash   bool              // all Keys have hashes[0]
	// entered has a key of each further hash that a run has used.
	entered map[partition.Hash][]byte

	// These two are set once a round has given way for the job (starve.go).
	conflicts  int
	retryUntil time.Time

	// These two are explained in charge.go.
	commitCost    commitCost
	unchargedWork int
}

var errCanceled = kvpb.Errorf(kvpb.Reason_REASON_DEADLINE, "the command was canceled; nothing was written")

// run calls Run. If the end of Context has stopped it, the caller gets a refusal, which says that the job
// had no effect.
func (j *Job) run(ctx context.Context, tx *Tx) error {
	err := j.Run(ctx, tx)
	if errors.Is(err, context.Canceled) && j.Context.Err() != nil {
		return errCanceled
	}
	return err
}

// declare notes the hashes of the job's keys, of which it must have some.
func (j *Job) declare() {
	j.hashSpace[0], j.oneHash = HashOf(j.Keys)
	if j.oneHash {
		j.hashes = j.hashSpace[:]
		return
	}
	for _, key := range j.leadingKeys() {
		if hash := partition.Of(key); !slices.Contains(j.hashes, hash) {
			j.hashes = append(j.hashes, hash)
		}
	}
}

func (j *Job) leadingKeys() [][]byte { return j.Keys[:min(len(j.Keys), maxLeadingKeys)] }

// HashOf returns the hash of the keys, if they have exactly one.
func HashOf(keys [][]byte) (partition.Hash, bool) {
	if len(keys) == 0 {
		return 0, false
	}
	hash := partition.Of(keys[0])
	for _, key := range keys[1:] {
		if partition.Of(key) != hash {
			return 0, false
		}
	}
	return hash, true
}

// enter precedes every use of a key.
func (j *Job) enter(key []byte, hash partition.Hash) error {
	if j.usesHash(hash) {
		return nil
	}
	if j.Enter != nil {
		if err := j.Enter(hash); err != nil {
			return err
		}
	}
	if j.entered == nil {
		j.entered = map[partition.Hash][]byte{}
	}
	j.entered[hash] = key
	return nil
}

// usesHash reports whether a leading key or a key that a run has used has the hash.
func (j *Job) usesHash(hash partition.Hash) bool {
	return slices.Contains(j.hashes, hash) || j.entered[hash] != nil
}

// keyIn returns a key of a shard that the job has declared or used, or nil.
func (j *Job) keyIn(shard ident.ShardID, shardOf func(key []byte) ident.ShardID) []byte {
	for _, key := range j.entered {
		if shardOf(key) == shard {
			return key
		}
	}
	for _, key := range j.Keys {
		if shardOf(key) == shard && command.CheckKey(key) == nil {
			return key
		}
	}
	return nil
}
