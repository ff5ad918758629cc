package fsm

import (
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
)

// Cost is the work that applying a command took. It is not part of the stored outcome, because a retry that is
// answered from the session costs nothing.
type Cost struct {
	// Work is what the command has taken beyond a small put. It includes deleted keys that were passed, so it may differ
	// between replicas, and no result may depend on it.
	Work work.Units
	// CreatedBytes counts the bytes that the command has generated instead of receiving them from the client. For
	// example, SetRange generates zeros to pad a string.
	CreatedBytes uint32
}

// costMark holds the readings from which a command's [Cost] is measured.
type costMark struct {
	work    int
	changes int
	parts   int // of a batch or a transaction
}

// beginCost starts to measure the cost of a command. Pass its result to Machine.cost.
func (m *Machine) beginCost(c *command.Command) costMark {
	m.evaluator.Copied, m.evaluator.Created, m.glancedBytes, m.pauses.reports = 0, 0, 0, 0
	return costMark{work: m.evaluator.Work, changes: m.bufferedChanges(), parts: len(c.Writes)}
}

// cost returns the cost of the command that has run since beginCost.
func (m *Machine) cost(mark costMark) Cost {
	e := &m.evaluator
	furtherKeys := max(1, mark.parts, m.bufferedChanges()-mark.changes) - 1
	cost := Cost{CreatedBytes: uint32(e.Created)}
	cost.Work = work.Op(e.Work-mark.work-e.Copied) + work.Bytes(e.Copied+int(m.glancedBytes)) +
		work.Units(furtherKeys)*work.Key + work.Units(m.pauses.reports)*engine.MovesPerReport*work.Move
	return cost
}

// bufferedChanges counts the records that the next Flush will write or delete.
func (m *Machine) bufferedChanges() int {
	return len(m.overlay.written) + len(m.trees.changes) + int(m.feed.trimmed+m.feed.trimmedValues)
}

// Pauser keeps one shard from blocking others. A state machine calls Pause at intervals while it applies entries,
// even in the middle of an op, so that other shards' state machines can work. Pause must not use the state machine
// that has called it. If Pause returns an error, that state machine stops applying its entries.
type Pauser interface {
	Pause() error
	// PauseIfDue follows work whose cost the machine cannot know, such as passing deleted keys. It may be called every
	// few microseconds.
	PauseIfDue() error
	// AwaitJoin pauses until the store has the memory to join and run a transaction in pieces (X35). The machine may
	// use that memory until Machine.Apply returns.
	AwaitJoin() error
}

// A state machine interrupts long work from time to time, so that other shards get a turn. The type "pauses" counts
// the bytes read, to decide when the next pause is due.
type pauses struct {
	pauser                Pauser
	everyBytes, readBytes int
	// The state machine pauses after reading a certain number of bytes, so that other shards get a turn. Normally
	// only the B+tree nodes of collections are counted. If atRecords is set, the records of user keys count too. It
	// is set during a command with very many keys.
	atRecords bool
	reports   int // of the current command's iterators
}

// count keeps a long command from blocking other shards. Call it with each B+tree node or value that is read. It
// pauses the state machine each time another p.everyBytes bytes have been read.
func (p *pauses) count(node []byte) error {
	p.readBytes += max(len(node), minNodeBytes)
	if p.readBytes < p.everyBytes || p.pauser == nil {
		return nil
	}
	p.readBytes = 0
	return p.pauser.Pause()
}

func (p *pauses) beforeRecord() error {
	if !p.atRecords {
		return nil
	}
	return p.count(nil)
}

// afterValue pauses between large values, of which a small command can read hundreds, for example to delete them.
func (p *pauses) afterValue(bytes int) error {
	if bytes < largeValueBytes {
		return nil
	}
	return p.ifDue()
}

// amongNodes pauses in a loop over the nodes that an op has written, of which a long string has 70,000.
func (p *pauses) amongNodes(i int) error {
	if (i+1)%nodesPerPause != 0 {
		return nil
	}
	return p.ifDue()
}

func (p *pauses) ifDue() error {
	if p.pauser == nil {
		return nil
	}
	return p.pauser.PauseIfDue()
}

// Search calls a function that reads the machine's data, and lets other shards work while it iterates.
func (m *Machine) Search(pauser Pauser, search func(*Machine) error) error {
	m.pauses = pauses{pauser: pauser}
	defer func() { m.pauses = pauses{} }()
	return search(m)
}

// Iterate returns an iterator over the committed data that pauses. The machine opens no other kind.
func (m *Machine) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it, err := m.view.Iterate(lower, upper)
	if err == nil {
		it.OnProgress(func([]byte) error {
			m.pauses.reports++
			return m.pauses.ifDue()
		})
	}
	return it, err
}
