package eval

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

// Script is a compiled script, together with what this router has learned from running it. It is safe for concurrent
// use.
//
// Pipelined commands may run concurrently if they use different partition hashes (X19). But a script's hashes are not
// known in advance, because it may use undeclared keys. So the router observes the calls whose declared keys share
// one hash:
//
//   - The first call is exclusive: no other command of its pipeline runs at the same time.
//   - If that call stays within its hash, as most do, later calls run concurrently with other commands.
//   - If a later call needs a second hash, all future calls become exclusive. The call itself fails if using that
//     hash could reorder its pipeline.
type Script struct {
	*script.Script
	// scope records whether the script has used keys outside the partition hash of its KEYS. It only moves forward in
	// the order scopeUnknown, scopeOneHash, scopeAnyHash.
	scope atomic.Uint32
	// writingRuns counts the script's consecutive runs that have written a key, up to trustedRuns. At that count, the
	// router expects the next run to write too. Its reads then skip the Raft read round, because the commit will
	// verify them.
	writingRuns atomic.Uint32
}

// These are the values of Script.scope. They say whether a script has used keys outside the partition hash of its
// KEYS, as far as this router has seen.
const (
	// scopeUnknown means that the router does not know yet which keys the script uses. It learns that from the first
	// finished call whose KEYS share one partition hash.
	scopeUnknown = iota
	// scopeOneHash means that each call of the script so far has used only the partition hash of its KEYS. Calls with
	// no KEYS, or with KEYS of several hashes, are ignored.
	scopeOneHash
	// scopeAnyHash means that the script may use any partition hash. One of its calls has used a key outside the hash
	// of its KEYS, or has run a command such as SCAN.
	scopeAnyHash
)

// usuallyWrites reports whether the next run of the script is expected to write (X23).
func (s *Script) usuallyWrites() bool {
	return s.writingRuns.Load() >= trustedRuns
}

// noteRun records a successful run of the script. From such runs, the router predicts whether later calls will stay
// within one partition hash, and whether they will write.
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

// classify decides whether a new job is exclusive, which means that no other command of its pipeline may run at the
// same time. A job is exclusive in these cases:
//   - It declares no keys, or keys with several partition hashes.
//   - It might use a key whose partition hash it has not declared.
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
		j.exclusive = j.exclusive || s.listing != nil || s.onLibraries != nil ||
			slices.ContainsFunc(s.Requests, func(req commands.KeyRequest) bool { return req.DerivesKeys })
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

// Exclusive reports whether the job might use any key. If so, no other command of its pipeline may run concurrently
// with it.
func (j *Job) Exclusive() bool { return j.exclusive }

// UnclassifiedScript returns a script of this job whose use of keys is still unknown, or nil.
//
// The first call of such a script runs alone in its pipeline. The router observes whether the script stays within the
// partition hash of its KEYS. If so, later calls can run concurrently.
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

// enterAllHashes is called before a script executes a command such as SCAN, which uses all partition hashes. It
// returns an error if that could reorder the commands of the client's pipeline.
func (j *Job) enterAllHashes() error {
	j.script.scope.Store(scopeAnyHash)
	if j.exclusive {
		return nil
	}
	return j.session.conn.EnterAllHashes(partition.Of(j.keys[0]))
}
