package etcd

import (
	"fmt"
	"slices"
)

// Outcome is the result of a [Command]. It holds no keys or values, so it fits a session. [Txn.Steps] says where the
// router finds those.
type Outcome struct {
	// Refusal is zero if the command has run. Otherwise it has changed nothing, apart from a jump, a skip or a step.
	Refusal Refusal
	// Revision is the etcd's revision after the command, even after a refusal. It is zero without a readable head.
	Revision int64
	// TTL is that of the lease after a Grant or Renew, in seconds.
	TTL int64
	// Branches says for each Txn that has run whether its comparisons held. A Txn precedes those nested in it.
	Branches []bool
	// Deleted has the number of keys for each Delete that has run, or for a Revoke.
	Deleted []uint32
	// Pending says that the command has taken a step of the revision after Revision, and that further steps must follow.
	// The sender of a Txn or Revoke must not report it before the empty command returns that revision (E21).
	Pending bool
}

// Encode returns the bytes of the reply.
func (o *Outcome) Encode() []byte {
	e := newEncoder(15 + len(o.Branches) + len(o.Deleted))
	e.uint(uint64(o.Refusal))
	e.uint(uint64(o.Revision))
	e.uint(uint64(o.TTL))
	e.count(len(o.Branches))
	for _, succeeded := range o.Branches {
		e.flags(succeeded)
	}
	e.count(len(o.Deleted))
	for _, n := range o.Deleted {
		e.uint(uint64(n))
	}
	if o.Pending {
		e.flags(true)
	}
	return e
}

// DecodeOutcome is the inverse of [Outcome.Encode].
func DecodeOutcome(b []byte) (Outcome, error) {
	d := newDecoder(b)
	o := Outcome{Refusal: Refusal(d.upTo(uint64(refusals - 1))), Revision: d.revision(), TTL: int64(d.upTo(MaxTTL))}
	for range d.count(MaxOps + 1) {
		o.Branches = append(o.Branches, d.upTo(1) == 1)
	}
	for range d.count(MaxOps) {
		o.Deleted = append(o.Deleted, uint32(d.upTo(MaxKeys)))
	}
	if o.Pending = len(d.rest) > 0; o.Pending {
		d.require(d.uint() == 1)
	}
	return o, d.finish("an outcome")
}

// Refusal says why a command has not run. Outcomes store the numbers, so add new ones only at the end.
type Refusal uint8

const (
	NoHead Refusal = iota + 1
	Damaged
	KeyNotFound
	LeaseNotFound
	LeaseExists
	Compacted
	FutureRevision
	TooManyKeys
	LeaseFull
	TooMuchWork

	// The following refusals come from [Command.Validate].

	Malformed
	EmptyKey
	KeyTooLong
	ValueProvided
	LeaseProvided
	DuplicateKey
	TooManyOps
	TooLarge
	TTLTooLarge
	BadHistory

	// TooMuchCopied exists from level.EtcdCopies on.
	TooMuchCopied

	// The following refusals exist from level.DividedEtcds on. No client sees them.

	// Unfinished asks for the same command again at once, which takes the next step.
	Unfinished
	// Busy asks for it again after the divided work of another.
	Busy
	refusals
)

var refusalTexts = [refusals]string{
	NoHead:         "the namespace holds no etcd; create it with `miructl namespace create NAME --etcd`, or restore it from a backup",
	Damaged:        "a record of this etcd is damaged or missing; restore the namespace from a backup",
	KeyNotFound:    "the key does not exist, so a put cannot keep its value or lease",
	LeaseNotFound:  "the lease does not exist, or has expired; grant a new one",
	LeaseExists:    "a lease with this ID exists; choose another ID, or none",
	Compacted:      "the revision has been compacted; use a newer one",
	FutureRevision: "the revision is in the future; use the present one or an older one",
	TooManyKeys:    "one request can delete at most 100,000 keys, with 32 MiB of names; delete smaller ranges, one request for each",
	LeaseFull:      "a lease can have at most 100,000 keys, with 32 MiB of names; use more leases",
	TooMuchWork:    "the request would read more than 128 MiB, or about a million keys; use smaller ranges",
	Malformed:      "the command is malformed",
	EmptyKey:       "the key is empty; give a key",
	KeyTooLong:     "the key is longer than 3,968 bytes; use a shorter one",
	ValueProvided:  "a put that keeps the value has a value; leave it out",
	LeaseProvided:  "a put that keeps the lease has a lease; leave it out",
	DuplicateKey:   "the transaction writes a key twice; write each key once",
	TooManyOps:     "the transaction has more than 32,768 comparisons and operations, or 256 levels; divide it",
	TooLarge:       "the request is larger than about 4 MiB; use smaller values",
	TTLTooLarge:    "the TTL is above 9,000,000,000 seconds; use a shorter one",
	BadHistory:     "the length of the history must be between a second and ten years",
	TooMuchCopied:  "the puts that keep their values would store more than 16 MiB again; divide the transaction",
	Unfinished:     "the request needs further steps; send it again",
	Busy:           "the etcd is busy with a long request; try again in a moment",
}

// Error names the cause and the remedy.
func (r Refusal) Error() string {
	if r == 0 || r >= refusals {
		return fmt.Sprintf("refusal %d", uint8(r))
	}
	return refusalTexts[r]
}

// Step is an operation that a Txn has run, with what the router needs for its response.
type Step struct {
	// Op points into the Txn. It is nil in the step of the outermost Txn.
	Op *Op
	// At is the bound at which the operation has seen the keys. A Get is answered by a read with this bound, and so
	// are the previous values of a Put or Delete. The changes of those two are at consecutive positions from At on.
	At Position
	// Revision is the etcd's revision after the operation, for the header of its response.
	Revision int64
	// Deleted is the number of keys that a Delete has removed.
	Deleted int64
	// Succeeded and Steps are for a Txn. There is one step for each operation of the branch that it has taken.
	Succeeded bool
	Steps     []Step
}

// Steps interprets the outcome of a Txn that was not refused. It fails if the outcome does not fit the Txn.
func (t *Txn) Steps(o *Outcome) (Step, error) {
	// Whether the Txn has taken a revision is known only at the end, so the first pass counts from zero.
	s := stepper{branches: o.Branches, deleted: o.Deleted}
	root := s.txn(t)
	if s.failed || len(s.branches)+len(s.deleted) > 0 || o.Refusal != 0 {
		return Step{}, fmt.Errorf("the outcome does not fit the transaction: %w", ErrDamaged)
	}
	root.rebase(o.Revision - root.Revision)
	return root, nil
}

type stepper struct {
	branches []bool
	deleted  []uint32
	changes  uint32
	failed   bool
}

func (s *stepper) txn(t *Txn) Step {
	step := Step{At: Position{1, s.changes}, Succeeded: pop(&s.branches, &s.failed)}
	ops := t.branch(step.Succeeded)
	step.Steps = slices.Grow(step.Steps, len(ops))
	for i := range ops {
		next := Step{At: Position{1, s.changes}}
		switch ops[i].Kind {
		case Put:
			s.changes++
		case Delete:
			next.Deleted = int64(pop(&s.deleted, &s.failed))
			s.changes += uint32(next.Deleted)
		case Nested:
			next = s.txn(ops[i].Txn)
		default: // a Get changes nothing
		}
		next.Op, next.Revision = &ops[i], int64(min(s.changes, 1))
		step.Steps = append(step.Steps, next)
	}
	step.Revision = int64(min(s.changes, 1))
	return step
}

func pop[T any](list *[]T, failed *bool) (first T) {
	if len(*list) == 0 {
		*failed = true
		return first
	}
	first, *list = (*list)[0], (*list)[1:]
	return first
}

// rebase adds the revision at which the Txn began.
func (s *Step) rebase(revision int64) {
	s.At.Revision += revision
	s.Revision += revision
	if s.Op != nil && s.Op.Kind == Get && s.Op.Revision > 0 {
		s.At = After(s.Op.Revision)
	}
	for i := range s.Steps {
		s.Steps[i].rebase(revision)
	}
}
