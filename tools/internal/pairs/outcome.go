package pairs

import (
	"fmt"
	"slices"
	"strings"
)

// Outcome describes how a cluster has recovered from one pair of faults.
type Outcome struct {
	// Remedies names the advice of cluster health that the simulated administrator has followed.
	Remedies []string
	// Lost counts the acknowledged writes that the cluster no longer serves.
	Lost int
	// Refused says that the second half of the pair was an operation, such as a split, and that the cluster did not
	// accept the operation.
	Refused bool
}

func (o *Outcome) note(remedy string) {
	if !slices.Contains(o.Remedies, remedy) {
		o.Remedies = append(o.Remedies, remedy)
	}
}

func (o *Outcome) class() string {
	switch {
	case o.Lost > 0:
		return "loses data"
	case len(o.Remedies) > 0:
		return "needs an administrator"
	}
	return "heals"
}

func (o *Outcome) String() string {
	text := o.class()
	if o.Lost > 0 {
		text += fmt.Sprintf(" (writes: %d)", o.Lost)
	}
	if len(o.Remedies) > 0 {
		text += ": " + strings.Join(o.Remedies, ", ")
	}
	if o.Refused {
		text += "; the operation was refused"
	}
	return text
}

func (o *Outcome) loss() loss {
	switch {
	case o.Lost == 0:
		return noLoss
	case slices.Contains(o.Remedies, checkWrites) || slices.Contains(o.Remedies, discardCopy):
		return reportedLoss
	}
	return silentLoss
}

type loss int

const (
	noLoss       loss = iota
	reportedLoss      // cluster health reports the loss
	silentLoss
)

// expectation is the worst outcome that is allowed for a pair with one fault from each of its two lists, in either
// order. An empty list stands for every fault.
type expectation struct {
	one, other []string
	remedies   []string
	loss       loss
	why        string
}

func (e expectation) covers(c Case) bool {
	has := func(names []string, k kind) bool { return len(names) == 0 || slices.Contains(names, k.name) }
	return has(e.one, c.first) && has(e.other, c.second) || has(e.one, c.second) && has(e.other, c.first)
}

// judge fails if the outcome is worse than the expectations for this case allow. If there is no such
// expectation, the cluster must have healed by itself.
func (c Case) judge(o Outcome) error {
	unexpected, allowed := o.Remedies, noLoss
	for _, e := range expectations() {
		if e.covers(c) {
			unexpected, allowed = without(unexpected, e.remedies), max(allowed, e.loss)
		}
	}
	if len(unexpected) > 0 || o.loss() > allowed {
		return Violation("the outcome is worse than expected: " + o.String())
	}
	return nil
}
