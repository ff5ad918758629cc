package segment

import (
	"errors"
	"slices"
)

// CopyPolicy says what a start does if the files of a log on disk are intact, but are copies of the original files
// (R31a). A copy that was made while the store ran lacks entries and votes that the store has promised to keep. Only
// an administrator knows when the copy was made.
type CopyPolicy int

const (
	// RefuseCopies reports the logs as lost, and also lists them in Recovery.Copied. The store can then stop before
	// it discards any entries.
	RefuseCopies CopyPolicy = iota
	// UseCopies treats the files as the originals, and fails if they are incomplete.
	UseCopies
	// DiscardCopies reports the logs as lost.
	DiscardCopies
)

var copyPolicyNames = []string{RefuseCopies: "refuse", UseCopies: "use", DiscardCopies: "discard"}

var errCopied = damaged("it is a copy of the file that was written")

// String returns the policy as --copied-raft-log takes it.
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

// addCopied records the replicas found in one worker's files, if those files are intact but are copies of the
// originals.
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
