package optimistic

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// Job is a function that runs as one transaction, such as a script or an EXEC.
//
// The Runner calls Run with a Tx, and commits its writes if nothing that it has read has changed. Otherwise it calls
// Run again. A run may see stale or inconsistent data, so it must have no effect outside the Tx. Only the last run
// counts, and only when Done is called.
//
// The caller sets the exported fields before Submit, and must not change them until Done is called.
type Job struct {
	// Context is the parent of the context of each run. Once it has ended, the job does not run again.
	Context context.Context
	// User is the name of the caller's user. Queues and the scheduler's limits are per user.
	User string
	// Namespace is the ID of the caller's namespace. It keeps the job from seeing cached records of an earlier
	// namespace with the same name (X29).
	Namespace uint64
	// Name is the name of the command, which appears in error messages.
	Name string
	// Client identifies the caller's connection. It must be comparable.
	Client any
	// Deadline is the latest time at which Job.Done is called. The default is twice Config.RetryTime after the job's
	// submission. The Runner extends the deadline if the job uses very many keys, or loses time to conflicts
	// (deadline.go).
	Deadline time.Time
	// Keys are the declared keys, which the job is expected to use. The job may use any other keys too. Jobs of the
	// same user and client take effect in the order of their submission if all their declared keys have the same
	// hash.
	Keys [][]byte
	// Overwrites is true if the job reads none of its declared keys, so that the round need not prefetch them.
	Overwrites bool
	// Writes is true if the job will probably write. The round then uses cheaper reads, for which a leader does not
	// confirm its leadership (X23). A wrong value affects only the cost.
	Writes bool
	// JoinsOnly is true if the job joins the queue to which its hashes are assigned, but does not keep them assigned
	// there. A stream of such jobs then does not keep a queue alive (C17). Such jobs have no guaranteed order.
	JoinsOnly bool
	// After, if set, is a job that was submitted earlier and must take effect first. Both jobs must declare keys.
	After *Job
	// Run is the function of the job. If it returns an error, its writes are discarded. It must return any error from
	// the Tx unchanged, and likewise the cause with which its context was canceled.
	Run func(context.Context, *Tx) error
	// Call, if set, describes the job as a call of a script. The round can then predict the job's undeclared keys from
	// another call of that script (C25).
	Call Call
	// Enter, if set, is called during a run before the job first uses a hash that it has not declared. If Enter
	// returns an error, the job may not use that hash. Enter must not block. A job that sets Enter must declare keys
	// of only one hash.
	Enter func(partition.Hash) error
	// Held, if set, returns how many bytes of the memory budget the job holds outside its Tx. It is never called
	// concurrently with Job.Run.
	Held func() int
	// Payer, if set, is charged for the job's time in the router and its work in the stores.
	Payer Payer
	// Abandoned reports whether the client has left. It must not block.
	Abandoned func() bool
	// Done is called exactly once: with nil after the commit, or with the job's error. It must not block.
	Done func(error)

	// user is the scheduler's state for the job's user.
	user *scheduler.User
	// submitted is the time at which Submit was called.
	submitted time.Time
	// allowed is the time from the job's submission to its deadline, without the extensions for time lost to
	// conflicts and claims.
	allowed time.Duration
	// margin is the time before the job's deadline that is reserved for the commit.
	margin time.Duration
	// extended is true once the job's deadline has been extended because the job uses very many keys (wide.go).
	extended bool
	// queue is the queue to which the job is assigned.
	queue queueRef
	// serial numbers the jobs of a Runner in the order in which they were queued.
	serial uint64
	// timesParked counts how often the job has been parked for a shard without a leader.
	timesParked int
	// alone is true if the job must not share a commit with other jobs.
	alone bool
	// uncontested is true if the job's round gave up after repeated conflicts that other jobs had caused. A round
	// that begins with an uncontested job commits only uncontested jobs (backoff.go).
	uncontested bool
	// hashes are the distinct hashes of the job's first maxLeadingKeys declared keys.
	hashes []partition.Hash
	// hashSpace is the backing array of the field hashes if the job has only one hash. That saves most jobs an
	// allocation.
	hashSpace [1]partition.Hash
	// oneHash is true if all declared keys have the same hash.
	oneHash bool
	// entered maps each undeclared hash that a run has used to one key with that hash.
	entered map[partition.Hash][]byte

	// conflicts is the total number of conflicts in the earlier rounds that gave up and parked this job (backoff.go).
	conflicts int
	// retryUntil is the time after which the job fails instead of backing off. It is zero before the first backoff.
	retryUntil time.Time

	// commitCost is the work that the job's writes will cause in the stores.
	commitCost commitCost
	// unchargedWork is the job's work in the stores that has not been charged to Job.Payer yet.
	unchargedWork int
}

var errCanceled = kvpb.Errorf(kvpb.Reason_REASON_DEADLINE, "the command was canceled; nothing was written")

// run calls j.Run. If the job has stopped because j.Context has ended, the error is replaced with a refusal, which
// tells the caller that the job had no effect.
func (j *Job) run(ctx context.Context, tx *Tx) error {
	err := j.Run(ctx, tx)
	if errors.Is(err, context.Canceled) && j.Context.Err() != nil {
		return errCanceled
	}
	return err
}

// declare computes j.hashes and j.oneHash from j.Keys, which must not be empty.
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

// leadingKeys returns the first maxLeadingKeys declared keys. They choose the job's queue and are prefetched.
func (j *Job) leadingKeys() [][]byte { return j.Keys[:min(len(j.Keys), maxLeadingKeys)] }

// HashOf returns the common hash of the keys. It returns false if there are no keys or if their hashes differ.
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

// enter records that the job is about to use a key. If the key's hash is new to the job, the callback j.Enter may
// refuse that hash.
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

// usesHash reports whether the hash belongs to one of the job's first maxLeadingKeys declared keys, or to a key that
// one of its runs has used.
func (j *Job) usesHash(hash partition.Hash) bool {
	return slices.Contains(j.hashes, hash) || j.entered[hash] != nil
}

// keyIn returns a key that the job has declared or used and that lies in the given shard. It returns nil if there is
// none.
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
