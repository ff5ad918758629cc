package fsm

// Cost is the work that applying a command took. It is not part of the stored outcome, because a retry that is
// answered from the session costs nothing.
type Cost struct {
	// Work is the command's share of effect.Evaluator.Work (C11), but with the bytes of string values divided by
	// copyDiscount.
	Work uint32
	// CreatedBytes is the number of bytes by which strings have grown, beyond the bytes that the command carried.
	CreatedBytes uint32
}

// beginCost starts to measure the cost of a command. Pass its result to Machine.cost.
func (m *Machine) beginCost() (workBefore int) {
	m.evaluator.Copied, m.evaluator.Created = 0, 0
	return m.evaluator.Work
}

// cost returns the cost of the command that has run since beginCost.
func (m *Machine) cost(workBefore int) Cost {
	e := &m.evaluator
	return Cost{Work: uint32(e.Work - workBefore - e.Copied + e.Copied/copyDiscount), CreatedBytes: uint32(e.Created)}
}

// Pauser lets other state machines work while one machine applies a long run of entries, even in the middle of an op.
// The method Pause must not use the calling machine. An error from Pause ends the run.
type Pauser interface{ Pause() error }

// pauses decides when a run of entries calls its Pauser.
type pauses struct {
	pauser                Pauser
	everyBytes, readBytes int
	// atRecords is set during a command with very many keys. Reads of records then count towards the next pause, as
	// reads of tree nodes always do.
	atRecords bool
}

// count adds the size of a node or record that has been read. It calls the Pauser once p.everyBytes bytes have been
// read since the last pause.
func (p *pauses) count(node []byte) error {
	p.readBytes += max(len(node), minNodeBytes)
	if p.readBytes < p.everyBytes || p.pauser == nil {
		return nil
	}
	p.readBytes = 0
	return p.pauser.Pause()
}
