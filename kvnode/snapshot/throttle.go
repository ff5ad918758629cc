package snapshot

import (
	"slices"
	"sync"
	"time"
)

// Throttle limits the time that a store spends on snapshots while it has clients (R92). A nil Throttle sets no limit.
//
// A limit in bytes does not protect the clients. Small records saturate a core far below the default rate, and a
// goroutine that never blocks keeps its processor for 10 ms, during which nothing polls the network. So each chunk is
// followed by a pause in proportion to the time that it took. All snapshots of a store, outgoing and incoming, share
// one schedule. Their share does not shrink under load, so a repair always advances.
type Throttle struct {
	cores      int
	hasClients func() bool

	mu        sync.Mutex
	paidUntil time.Time // when the chunks so far will have taken no more than their share
	liftedAt  time.Time
}

// NewThrottle returns the Throttle of a store with the given number of cores.
func NewThrottle(cores int, hasClients func() bool) *Throttle {
	return &Throttle{cores: cores, hasClients: hasClients}
}

// pause follows each chunk.
func (t *Throttle) pause(h *Header, took time.Duration) {
	if t != nil && h.mayWait() && t.hasClients() {
		time.Sleep(t.charge(min(took, maxChunkCharge))) // too short to need a context
	}
}

// mayWait reports whether the shard can serve without the receiver. A voter may be needed for a majority.
func (h *Header) mayWait() bool {
	return !h.Wanted && slices.Contains(h.Message.Snapshot.Metadata.ConfState.Learners, uint64(h.To))
}

func (t *Throttle) charge(took time.Duration) (pause time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Sub(t.liftedAt) < liftFor {
		return 0
	}
	if earliest := now.Add(-took - maxOversleep); t.paidUntil.Before(earliest) {
		t.paidUntil = earliest
	}
	t.paidUntil = t.paidUntil.Add(took * shareDivisor / time.Duration(t.cores))
	return t.paidUntil.Sub(now)
}

// noteRefusal lifts the limit if the refused snapshot is urgent, because throttled ones may hold the slot that it needs.
func (t *Throttle) noteRefusal(h *Header) {
	if t == nil || h.mayWait() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.liftedAt = time.Now()
}
