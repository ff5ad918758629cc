package eval

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

// Script is a compiled script, together with what this router has learned from its runs. It is safe for
// concurrent use.
//
// A pipeline runs commands concurrently only if they use different hashes (X19), so it must know the hashes
// of a job in advance. But a script may use keys that it has not declared, and its source does not tell
// whether it will. Most scripts never do, and their calls should run concurrently.
//
// So the router judges a script by its earlier calls that declared keys of one hash. The first such call
// is exclusive: it overlaps no other command of its pipeline. If it keeps to its hash, later calls run
// concurrently. If one of those then needs another hash, it asks the Pipeline, which refuses if the order
// of the commands could break. From then on all calls of the script are exclusive.
type Script struct {
	*script.Script
	// scope is scopeUnknown, scopeOneHash or scopeAnyHash. It never goes back to a lower value.
	scope atomic.Uint32
	// writingRuns counts how many of the script's latest runs in a row have written. The count is capped at
	// trustedRuns.
	writingRuns atomic.Uint32
	// hasWritten is set once a run that wrote has committed, which proves that the cluster's feature level allows
	// transactions. Until then the router must not simplify the script's commit to a conditional put, which even a
	// cluster without transactions would accept. On such a cluster a script could then take an application's lock,
	// while the script that releases the lock would be refused.
	hasWritten atomic.Bool
}

// The scope of a script says which keys its calls have used on this router.
const (
	// scopeUnknown means that the router has not yet seen a finished call whose declared keys share one hash.
	scopeUnknown = iota
	// scopeOneHash means that each call which declared keys of one hash has used only keys of that hash.
	scopeOneHash
	// scopeAnyHash means that a call has used a key outside the hash of its declared keys, or has run a command such
	// as SCAN.
	scopeAnyHash
)

// usuallyWrites reports whether the next run of the script is expected to write (X23).
func (s *Script) usuallyWrites() bool {
	return s.hasWritten.Load() && s.writingRuns.Load() >= trustedRuns
}

// noteRun records that a run of the script has finished without an error. It updates what the router expects of later
// calls: which hashes they use, and whether they write.
func (s *Script) noteRun(j *Job) {
	if j.oneHash && s.scope.Load() == scopeUnknown {
		s.scope.CompareAndSwap(scopeUnknown, scopeOneHash)
	}
	switch {
	case !j.tx.Wrote():
		s.writingRuns.Store(0)
	case s.writingRuns.Load() < trustedRuns:
		s.writingRuns.Add(1)
	}
}

// classify decides whether a new job is exclusive, which means that no other command of its pipeline may overlap it.
// A job is exclusive unless its declared keys have one hash, and no step is expected to use another hash.
func (j *Job) classify(steps []Step) {
	_, j.oneHash = optimistic.HashOf(j.keys)
	j.exclusive = !j.oneHash
	if !j.oneHash {
		return
	}
	for i := range steps {
		j.classifyStep(&steps[i])
	}
}

func (j *Job) classifyStep(s *Step) {
	if s.script == nil {
		j.exclusive = j.exclusive || s.listing != nil || slices.ContainsFunc(s.Requests, func(req commands.KeyRequest) bool { return req.DerivesKeys })
		return
	}
	j.submission.Enter = j.enterHash
	switch called := s.script.script; called.scope.Load() {
	case scopeUnknown:
		j.exclusive, j.unclassified = true, called
	case scopeAnyHash:
		j.exclusive = true
	}
}

// Exclusive reports whether the job may use any key, so that it must keep its order with every other
// command of its pipeline.
func (j *Job) Exclusive() bool { return j.exclusive }

// UnclassifiedScript returns a script of the job for which the router has not yet learned whether it keeps to its
// declared hash, or nil. Such a script makes the job run alone in its pipeline. After this job, further calls of the
// script can probably run concurrently.
func (j *Job) UnclassifiedScript() *Script { return j.unclassified }

// User returns the name of the job's user. The runner keeps jobs in order only if they have the same user.
func (j *Job) User() string { return j.user }

// RunAfter makes this job take effect after the given job, which must be submitted first.
func (j *Job) RunAfter(earlier *Job) { j.submission.After = &earlier.submission }

// enterHash is called by the runner before the job uses a partition hash that it has not declared. If the method
// returns an error, the job must not use the hash.
func (j *Job) enterHash(hash partition.Hash) error {
	if j.script != nil {
		j.script.scope.Store(scopeAnyHash)
	}
	if j.exclusive {
		return nil
	}
	return j.session.conn.EnterHash(partition.Of(j.keys[0]), hash)
}

// enterAllHashes checks that the job may use all partition hashes without breaking the order of its pipeline. It is
// called before the running script runs a command such as SCAN.
func (j *Job) enterAllHashes() error {
	j.script.scope.Store(scopeAnyHash)
	if j.exclusive {
		return nil
	}
	return j.session.conn.EnterAllHashes(partition.Of(j.keys[0]))
}
