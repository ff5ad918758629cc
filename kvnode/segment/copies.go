package segment

import (
	"errors"
	"slices"
)

// CopyPolicy says what a store does at startup if its Raft log files on disk are intact, but are copies of the
// original files (R31a). If the copies were made while the store was running, they may lack entries and votes that
// the store has acknowledged. Only an administrator can know whether that is the case.
type CopyPolicy int

const (
	// RefuseCopies rejects Raft log files that were copied, because they may be outdated. The rejected logs are
	// returned in Recovery.Copied. The store examines them, and refuses to start if it would lose entries without them.
	RefuseCopies CopyPolicy = iota
	// UseCopies trusts Raft log files even if they were copied. Dir.Recover fails if the copied files are incomplete.
	UseCopies
	// DiscardCopies ignores Raft log files that were copied, because they may be outdated. Their logs count as lost.
	DiscardCopies
)

var copyPolicyNames = []string{RefuseCopies: "refuse", UseCopies: "use", DiscardCopies: "discard"}

var errCopied = damaged("it is a copy of the file that was written")

// String returns the policy's name, which is a valid value of the flag --copied-raft-log.
func (p CopyPolicy) String() string { return copyPolicyNames[p] }

// Set implements pflag.Value.
func (p *CopyPolicy) Set(name string) error {
	i := slices.Index(copyPolicyNames, name)
	if i < 0 {
		return errors.New("give refuse, use or discard")
	}
	*p = CopyPolicy(i)
	return nil
}

// Type implements pflag.Value.
func (CopyPolicy) Type() string { return "string" }

// addCopied handles a worker whose log files turn out to be copies. The files are intact, but may be outdated. Under
// the policy UseCopies, their Raft logs are added to r as recovered. Otherwise the logs count as lost.
func (r *Recovery) addCopied(sequence int, found *replay, policy CopyPolicy) {
	r.add(found)
	if policy == UseCopies {
		return
	}
	for peer := range found.replicas {
		if log, complete := r.Persisted[peer]; complete && policy == RefuseCopies {
			r.Copied[peer] = log
		}
	}
	r.Void[sequence] = errCopied
	r.lose(found, errCopied)
}
