package resp

import (
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

// compiledScript is a script, and what this router has seen of the keys that it uses.
//
// Nothing in a script tells whether it keeps to its declared keys, and a pipeline must know that in
// advance (see tagOrder). Most scripts do, and their calls should run concurrently. So a router
// goes by the calls so far that declared one hash.
type compiledScript struct {
	*script.Script
	reach atomic.Uint32
	// writingRuns counts the latest runs in a row that wrote, up to trustedRuns.
	writingRuns atomic.Uint32
	// hasWritten is set once a run that wrote has committed. Below level.Txn none can, and the script must not
	// get there as a conditional put: it might take a lock that no script can release.
	hasWritten atomic.Bool
}

func (s *compiledScript) usuallyWrites() bool {
	return s.hasWritten.Load() && s.writingRuns.Load() >= trustedRuns
}

// The reach of a script only grows.
const (
	untried = iota
	staysInHash
	leavesHash
)

// classify decides whether a step makes a job exclusive that declares one hash.
func (j *job) classify(s *step) {
	if s.script == nil {
		j.exclusive = j.exclusive || s.listing != nil || slices.ContainsFunc(s.requests, func(req commands.KeyRequest) bool { return req.DerivesKeys })
		return
	}
	j.submission.Enter = j.enter
	switch called := s.script.script; called.reach.Load() {
	case untried:
		j.exclusive, j.untried = true, called
	case leavesHash:
		j.exclusive = true
	}
}

// noteRun follows a complete run of the script.
func (s *compiledScript) noteRun(j *job) {
	if j.oneHash && s.reach.Load() == untried {
		s.reach.CompareAndSwap(untried, staysInHash)
	}
	switch {
	case !j.tx.Wrote():
		s.writingRuns.Store(0)
	case s.writingRuns.Load() < trustedRuns:
		s.writingRuns.Add(1)
	}
}

// enter is called before the running script uses a hash that its job has not declared.
func (j *job) enter(hash partition.Hash) error {
	if j.script != nil {
		j.script.reach.Store(leavesHash)
	}
	if j.exclusive {
		return nil
	}
	b := j.conn.batch
	return b.owners.enter(b.slots[:b.used], partition.Of(j.keys[0]), hash)
}

// enterAll is enter for every hash, before the running script lists keys.
func (j *job) enterAll() error {
	j.script.reach.Store(leavesHash)
	b := j.conn.batch
	if !j.exclusive && hasOtherHash(b.slots[:b.used], partition.Of(j.keys[0])) {
		return errOutOfOrder
	}
	return nil
}
