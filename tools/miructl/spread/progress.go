package spread

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// size is an amount of data.
type size struct{ keys, bytes uint64 }

// meter measures the progress of a job (G13). It is safe for concurrent use.
type meter struct {
	// keys and bytes are copied, or in the last stage deleted.
	keys, bytes atomic.Uint64

	mu    sync.Mutex
	stage pdpb.SpreadStage
	// total is an estimate, with zero for unknown. since is when the counting began.
	total size
	since time.Time
}

// restart begins to count towards a total.
func (m *meter) restart(total size) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total, m.since = total, time.Now()
	m.set(size{})
}

// finish replaces the estimate by what was counted.
func (m *meter) finish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total = m.done()
}

func (m *meter) add(keys, bytes int) {
	m.keys.Add(uint64(keys))
	m.bytes.Add(uint64(bytes))
}

func (m *meter) done() size { return size{m.keys.Load(), m.bytes.Load()} }

func (m *meter) set(done size) {
	m.keys.Store(done.keys)
	m.bytes.Store(done.bytes)
}

// enter reports whether the stage is another one than before.
func (m *meter) enter(stage pdpb.SpreadStage) (isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isNew, m.stage = m.stage != stage, stage
	return isNew
}

func (m *meter) read() (pdpb.SpreadStage, *metapb.SpreadProgress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	done := m.done()
	p := &metapb.SpreadProgress{Cleaning: m.stage == access.Cleaning, Keys: done.keys, Bytes: done.bytes}
	// A copy takes time for each key and for each byte, so both shares count.
	var shares, known float64
	estimate := func(done, total uint64) uint64 {
		if total == 0 {
			return 0
		}
		shares, known = shares+min(1, float64(done)/float64(total)), known+1
		return max(done, total)
	}
	p.TotalKeys, p.TotalBytes = estimate(done.keys, m.total.keys), estimate(done.bytes, m.total.bytes)
	if spent := time.Since(m.since); shares > 0 && spent >= estimateAfter {
		p.LeftMs = uint64(float64(spent.Milliseconds()) * (known/shares - 1))
	}
	return m.stage, p
}
