package fsm

// Cost is the work that applying a command took. It is not part of the stored outcome, because a retry that is
// answered from the session costs nothing.
type Cost struct {
	// Work is the number of bytes that the command has processed (C11). Strings are cheap to process, so their sizes
	// are first divided by copyDiscount.
	Work uint32
	// CreatedBytes counts new bytes in strings that did not come from the client. An example is the zeros with which
	// SetRange pads a string.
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

// Pauser keeps one shard from blocking others. A state machine calls Pause at intervals while it applies entries,
// even in the middle of an op, so that other shards' state machines can work. Pause must not use the state machine
// that has called it. If Pause returns an error, that state machine stops applying its entries.
type Pauser interface{ Pause() error }

// A state machine interrupts long work from time to time, so that other shards get a turn. The type "pauses" counts
// the bytes read, to decide when the next pause is due.
type pauses struct {
	pauser                Pauser
	everyBytes, readBytes int
	// The state machine pauses after reading a certain number of bytes, so that other shards get a turn. Normally
	// only the B+tree nodes of collections are counted. If atRecords is set, the records of user keys count too. It
	// is set during a command with very many keys.
	atRecords bool
}

// count is called with each B+tree node or value that has been read. Whenever their sizes add up to p.everyBytes, it
// pauses the state machine to let other shards work.
func (p *pauses) count(node []byte) error {
	p.readBytes += max(len(node), minNodeBytes)
	if p.readBytes < p.everyBytes || p.pauser == nil {
		return nil
	}
	p.readBytes = 0
	return p.pauser.Pause()
}
