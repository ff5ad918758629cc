package mem

import (
	"github.com/tidwall/btree/v2"

	"github.com/miruvor/miruvor/shard/engine"
)

// fixedView is an immutable copy of a space's tree. The embedded view provides the reference count.
type fixedView struct {
	*view
	keys *btree.Map[string, string]
}

// FixedView returns a fixed view of the current content of a space.
func (e *Engine) FixedView(s engine.Space) (engine.FixedView, error) {
	// Take the write lock, because copying the tree also modifies the original, to mark it as copy-on-write.
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dead.Load() {
		return nil, engine.ErrClosed
	}
	sp, err := e.disk.space(s)
	if err != nil {
		return nil, err
	}
	return fixedView{newView(e, sp), e.visible(sp).Clone()}, nil
}

func (s fixedView) Get(key []byte) ([]byte, bool, error) {
	value, ok := s.keys.Lookup(string(key))
	if err := s.usable(); err != nil || !ok {
		return nil, false, err
	}
	return []byte(value), true, nil
}

func (s fixedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	if err := s.usable(); err != nil {
		return nil, err
	}
	s.Retain()
	return newIterator(s.view, s.keys, lower, upper), nil
}
