package sim

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// stagedCommit is a commit in parts that a store has begun in one space (R102). The checker gets all its effects with the last part.
type stagedCommit struct {
	veil    engine.Veil
	effects []effect
}

// markPrefix begins the key of the record that a staged commit deletes with its last part.
var markPrefix = []byte("staged/")

// Hide begins a staged commit.
func (t tap) Hide(s engine.Space) (engine.Veil, error) {
	veil, err := t.Engine.Hide(s)
	t.node.staged[s] = &stagedCommit{veil: veil}
	return veil, err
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
			visible = append(visible, touched{t.space, slices.Concat(c.effects, t.effects)})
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
