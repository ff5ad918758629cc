package mem

import (
	"github.com/tidwall/btree/v2"

	"github.com/miruvor/miruvor/shard/engine"
)

// veil implements engine.Veil. It belongs to the Engine and not to the disk, so a crash lifts it.
type veil struct {
	engine *Engine
	space  *space
}

// Hide implements engine.Engine.
func (e *Engine) Hide(s engine.Space) (engine.Veil, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dead.Load() {
		return nil, engine.ErrClosed
	}
	sp, err := e.disk.space(s)
	if err != nil {
		return nil, err
	}
	if e.hidden == nil {
		e.hidden = map[*space]*btree.Map[string, string]{}
	}
	e.hidden[sp] = sp.keys.Clone()
	return veil{e, sp}, nil
}

func (v veil) Lift() {
	v.engine.mu.Lock()
	defer v.engine.mu.Unlock()
	delete(v.engine.hidden, v.space)
}

// FlushLags is false, because this engine has nothing to flush.
func (v veil) FlushLags() bool { return false }

// visible returns what readers see of a space. The caller holds e.mu.
func (e *Engine) visible(sp *space) *btree.Map[string, string] {
	if before := e.hidden[sp]; before != nil {
		return before
	}
	return &sp.keys
}
