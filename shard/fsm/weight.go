package fsm

import "github.com/miruvor/miruvor/shard/engine"

// isFull reports whether the buffered writes must be committed now. It bounds their memory too, so it also counts those
// that later writes have replaced.
func (m *Machine) isFull() bool {
	writes := len(m.overlay.written) + len(m.trees.newest)
	return engine.Weight(writes, m.overlay.bytes+m.trees.bytes) >= FullWeight.Get()
}

// Weight estimates the engine.Weight of the batch that Flush would fill now. It walks through all buffered writes.
func (m *Machine) Weight() int {
	writes, bytes := 0, 0
	add := func(size int) {
		writes++
		bytes += size
	}
	for i := range m.overlay.written {
		if w := &m.overlay.written[i]; !w.replaced {
			add(len(w.key) + len(w.record.Value))
		}
	}
	for _, at := range m.trees.newest {
		add(len(m.trees.changes[at].data))
	}
	for i := range m.feed.newValues {
		add(len(m.feed.newValues[i].changes))
	}
	return engine.Weight(writes, bytes)
}
