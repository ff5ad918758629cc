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
// The Runner calls Job.Run with a Tx. It commits the job's writes if the keys that the job has read are unchanged.
// Otherwise it calls Run again. Run may see stale or inconsistent data, so it must have no effect outside the Tx.
// Wait for Job.Done before using the results of the last run.
//
// The caller sets the exported fields before Submit, and must not change them until Done is called.
type Job struct {
	// Context is the parent of the context of each run. Once it has ended, the job does not run again.
	Context context.Context
	// User is the name of the user who runs the job. The Runner needs it to apply its per-user limits, and to choose
	// the job's queue (queues.go).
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
	// Extended says that Deadline already allows WideTimes the usual time. The Runner sets it for a wide or large job.
	Extended bool
	// Keys are the job's declared keys: those that it is expected to use. The job may use other keys too.
	//
	// The declared keys also decide the order of jobs. Two jobs of the same user and client take effect in submission
	// order if all their declared keys share one partition hash.
	Keys [][]byte
	// Overwrites is true if the job reads none of its declared keys, so that the round need not prefetch them.
	Overwrites bool
	// Writes is a hint that the job will probably write. Such a job needs a commit, which verifies all its reads. So
	// leaders may answer those reads without confirming their leadership (X23). A wrong hint affects only
	// performance.
	Writes bool
	// Reads is a hint that the job will probably write nothing. After a conflict it then runs from a snapshot (X65).
	Reads bool
	// Evictable says that the job's namespace is a cache, whose keys may be evicted at any time.
	Evictable bool
	// JoinsOnly is true if the job must not affect which queue later jobs join. Normally, later jobs on the same
	// partition hash join the queue of an unfinished job. A steady stream of jobs can then keep that queue busy
	// forever, which JoinsOnly prevents (C17). JoinsOnly jobs may run in any order.
	JoinsOnly bool
	// After, if set, is a job that was submitted earlier and must take effect first. Both jobs must declare keys.
	After *Job
	// Run does the job's work. If it returns an error, its writes are discarded. If a method of the Tx fails, Run
	// must return that error unchanged. If its context is canceled, it must return context.Cause.
	Run func(context.Context, *Tx) error
	// Call is set if the job is one call of a script. It lets the round guess and prefetch the job's undeclared keys
	// (C25). The guess is based on what an earlier call of the same script has read.
	Call Call
	// DryRunner, if set, lets the round find the job's undeclared keys by dry runs (X45).
	DryRunner DryRunner
	// Rights, if set, confines the job's range scans to the keys that its user may access.
	Rights Rights
	// Enter, if set, is called before the job first uses a partition hash that it has not declared. It returns an
	// error to forbid the use of that hash. It must not block. If Enter is set, all of Job.Keys must have the same
	// hash.
	Enter func(partition.Hash) error
	// Held, if set, returns how much memory the job has reserved outside its Tx, in bytes. When memory runs out, the
	// Runner uses it to check whether the job needs more than all of Config.Budget. Held is never called concurrently
	// with Job.Run.
	Held func() int
	// Payer, if set, counts the job's time in the router and its work in the stores against the user's quota.
	Payer Payer
	// Abandoned reports whether the client has left. It must not block.
	Abandoned func() bool
	// Done is called exactly once: with nil after the commit, or with the job's error. It must not block.
	Done func(error)

	// The Runner sets these fields, which explain a slow or failed job once Done is called. ChangedKey is one that has
	// kept changing between its attempts.
	Attempts   int
	Waits      kvpb.Waits
	ChangedKey []byte

	// user is the scheduler's state for the job's user.
	user *scheduler.User
	// submitted is the time at which Submit was called.
	submitted time.Time
	// "allowed" is the job's timeout, counted from its submission. It does not grow when conflicts or claims cause
	// the job's deadline to be extended.
	allowed time.Duration
	// margin is the time before the job's deadline that is reserved for the commit.
	margin time.Duration
	// queue is the queue to which the job is assigned.
	queue queueRef
	// serial is the job's sequence number. A job that was queued later has a higher number.
	serial uint64
	// timesParked counts how often the job has been parked because one of its shards had no leader.
	timesParked int
	// alone is true if the job must not share a commit with other jobs.
	alone bool
	// uncontested is true if the job's previous round gave up because of conflicts that other jobs caused. The next
	// round then commits the uncontested jobs by themselves, so that no new job can make them conflict again
	// (backoff.go).
	uncontested bool
	// hashes are the distinct partition hashes of the first maxLeadingKeys keys in Job.Keys.
	hashes []partition.Hash
	// hashSpace is the backing array of Job.hashes if the job has only one hash. That saves most jobs an allocation.
	hashSpace [1]partition.Hash
	// oneHash is true if all keys in Job.Keys have the same partition hash.
	oneHash bool
	// entered holds the partition hashes that the job has used in addition to its declared ones (Job.hashes). For
	// each hash it keeps one key, by which Job.keyIn can look up the shard.
	entered map[partition.Hash][]byte

	// "conflicts" counts the job's failed attempts, for the error message if the job runs out of time. It is updated
	// whenever a round gives up because of this job's conflicts (backoff.go).
	conflicts int
	// claimed is what the job's round had claimed when it ended to wait for its user's share. The next round starts from
	// it, or it would spend the new share on finding the same keys again.
	claimed claimedKeys
	// retryUntil is the deadline for retrying the job after conflicts. It is zero until the job is first parked
	// because of repeated conflicts.
	retryUntil time.Time

	// commitCost is the work that the job's writes will cause in the stores.
	commitCost commitCost
	// unchargedWork is the job's work in the stores, in bytes processed, that has yet to be charged to the user's
	// quota.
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

// leadingKeys returns the first maxLeadingKeys declared keys. Only these keys are prefetched, and used to choose the
// job's queue.
func (j *Job) leadingKeys() [][]byte { return j.Keys[:min(len(j.Keys), maxLeadingKeys)] }

// HashOf returns the partition hash that all the keys share. It returns false if there are no keys or if their hashes
// differ.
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

// enter records that the job is about to use a key. If the job has not declared or used the key's partition hash,
// enter first asks j.Enter for permission. That callback may refuse, for example if another command of the client's
// pipeline is using the hash.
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
	// A wide job can use a million absent keys, and its first hashes already lie in all its shards.
	if len(j.entered) < MaxKeys {
		j.entered[hash] = key
	}
	return nil
}

// usesHash reports whether the job has declared or used a key with this partition hash. Only the first maxLeadingKeys
// declared keys are considered.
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
