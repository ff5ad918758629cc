package operation

import "time"

// Record is what is remembered of an operation that ended.
type Record struct {
	*Operation
	Ended   time.Time
	Outcome Outcome
	// Reason says why the operation ended without success. It is empty if the outcome is Done.
	Reason string
}

// Message is the outcome and its reason, as `miructl op history` shows them.
func (r Record) Message() string {
	switch r.Outcome {
	case TimedOut, Cancelled:
		return r.Outcome.String() + ": " + r.Reason
	case GivenUp:
		return r.Reason
	default:
		return r.Outcome.String()
	}
}

// Outcome says how an operation ended.
type Outcome int

// These values say whether an operation has ended, and how.
const (
	running   Outcome = iota // the operation has not ended
	Done                     // the shard has the target layout
	TimedOut                 // a step or the whole operation took too long
	Cancelled                // Controller.Cancel ended the operation
	GivenUp                  // the cluster changed, and the plan no longer fits
)

// String is the label of the outcome in metrics.
func (o Outcome) String() string {
	return [...]string{running: "running", Done: "done", TimedOut: "timed out", Cancelled: "cancelled", GivenUp: "given up"}[o]
}
