package sim

import (
	"bytes"
	"slices"

	fsmeffect "github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// stagedCommit is a commit in parts that a store has begun in one space (R102). The checker gets all its effects with the last part.
type stagedCommit struct {
	veil    engine.Veil
	effects []effect
	// after is the sequence number of the last write before the commit.
	after uint64
}

// markPrefix begins the key of the record that a staged commit deletes with its last part.
var markPrefix = []byte("staged/")

// Hide begins a staged commit.
func (t tap) Hide(s engine.Space) (engine.Veil, error) {
	veil, err := t.Engine.Hide(s)
	state, _, _ := t.node.load(s) // The checker reports an unreadable state.
	t.node.staged[s] = &stagedCommit{veil: veil, after: state.Sequence}
	return veil, err
}

// orderedView notes the order of a state machine's writes, because a staged commit keeps only that of each key.
type orderedView struct {
	engine.View
	node *node
}

// Observe implements fsm.Observer.
func (v orderedView) Observe(sequence, _ uint64, c fsmeffect.Change) {
	v.node.writtenKeys[writeID{v.Space(), sequence}] = string(c.Key)
}

// inOrder sorts the effects of a staged commit as the state machine has written them.
func (n *node) inOrder(s engine.Space, after uint64, effects []effect) (sorted []effect) {
	for id := (writeID{s, after + 1}); n.writtenKeys[id] != ""; id.sequence++ {
		if i := slices.IndexFunc(effects, func(e effect) bool { return e.key == n.writtenKeys[id] }); i >= 0 {
			sorted = append(sorted, effects[i])
			effects = slices.Delete(effects, i, i+1)
		}
	}
	return append(sorted, effects...)
}

func (b *tappedBatch) recordStaging(s engine.Space, deleted []byte) {
	b.endsStaging = b.endsStaging || (s == engine.Local && bytes.HasPrefix(deleted, markPrefix))
	b.deletesUndo = b.deletesUndo || (s != engine.Local && keys.Undo.Has(deleted))
}

// visibleEffects returns what a committed batch changes for readers.
func (n *node) visibleEffects(b *tappedBatch) (visible []touched) {
	if b.deletesUndo && !b.endsStaging {
		n.world.rolledBack++
		return nil
	}
	for _, t := range b.touched {
		switch c := n.staged[t.space]; {
		case c == nil:
			visible = append(visible, t)
		case b.endsStaging:
			// The checker reads the space at once, and the store never lifts the veil if the commit seems to have failed.
			c.veil.Lift()
			delete(n.staged, t.space)
			visible = append(visible, touched{t.space, n.inOrder(t.space, c.after, slices.Concat(c.effects, t.effects))})
		default:
			c.effects = append(c.effects, t.effects...)
		}
	}
	return visible
}

// sparesCommit reports whether the planned fault waits for a later commit. Otherwise it would rarely hit any part of a
// staged commit, and never any but the first.
func (n *node) sparesCommit() bool {
	return n.faultAwaitsStaging && (len(n.staged) == 0 || n.world.odds(0.6))
}
