package pairs

import (
	"fmt"
	"slices"
	"strings"
)

// Outcome describes how a cluster has recovered from one pair of faults.
type Outcome struct {
	// Remedies lists the manual repairs that the test has made on the advice of `miructl cluster health`.
	Remedies []string
	// Lost counts the acknowledged writes that the cluster no longer serves, and the transactions that it serves in part.
	Lost int
	// Expired counts the keys whose TTL has ended early.
	Expired int
	// Refused is set if the test's second "fault" was a normal operation, such as a split, and the cluster refused to
	// start it.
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
	if o.Expired > 0 {
		text += fmt.Sprintf("; TTLs that ended early: %d", o.Expired)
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
	reportedLoss      // writes may be lost, if `miructl cluster health` reports it
	silentLoss
)

// expectation says which manual repairs and how much data loss are acceptable after certain pairs of faults. It
// covers each pair of a fault from the list "one" and a fault from the list "other", in either order. An empty list
// stands for all faults.
type expectation struct {
	one, other []string
	remedies   []string
	loss       loss
	why        string
}

func (e expectation) covers(c Case) bool {
	has := func(names []string, k kind) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return name == k.name || slices.Contains(k.countsAs, name) })
	}
	return (has(e.one, c.first) && has(e.other, c.second)) || (has(e.one, c.second) && has(e.other, c.first))
}

// judge fails if the cluster needed more manual repairs, or lost more data, than expected.go allows for this pair of
// faults. If that file does not list the pair, the cluster must have recovered by itself.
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
