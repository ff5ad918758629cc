package transport

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// lives lets this store recognise a peer that runs on an old copy of its data directory (R1). For each peer, it holds
// the newest accepted boot and the sequence number that this boot has synced.
type lives struct {
	remember func(ident.StoreID, *metapb.BootMark) error

	// The field lock is a mutex that guards the map known. It is a channel so that waiting for it can be cancelled,
	// because the holder may be writing to disk.
	lock  chan struct{}
	known map[ident.StoreID]*knownLife
}

// knownLife is an accepted boot of another store.
type knownLife struct {
	// persisted is the record of the boot that the host has saved on disk. lives.lock guards it.
	persisted *metapb.BootMark
	// synced is the highest synced sequence number that this boot has reported in a heartbeat. The goroutine that
	// reads the peer's stream updates it.
	synced atomic.Uint64
}

func newLives(known map[ident.StoreID]*metapb.BootMark, remember func(ident.StoreID, *metapb.BootMark) error) *lives {
	l := &lives{remember: remember, lock: make(chan struct{}, 1), known: map[ident.StoreID]*knownLife{}}
	for store, mark := range known {
		l.known[store] = &knownLife{persisted: mark}
	}
	l.lock <- struct{}{}
	return l
}

// admit refuses a process that runs on an old copy of its data directory. If the process has a newer boot than the
// known boot of its store, that boot is persisted first.
func (l *lives) admit(ctx context.Context, store ident.StoreID, claim lineage.Claim) (*knownLife, error) {
	select {
	case <-l.lock:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { l.lock <- struct{}{} }()
	if known := l.known[store]; known != nil {
		if err := checkLineage(store, known.mark(), claim); err != nil {
			return nil, err
		}
		if known.persisted.Boot == claim.Boot {
			return known, nil
		}
	}
	mark := &metapb.BootMark{Boot: claim.Boot, Nonce: claim.Nonce, Sequence: claim.Synced}
	if err := l.remember(store, mark); err != nil {
		return nil, fmt.Errorf("remember boot %d of store %d: %w", claim.Boot, store, err)
	}
	l.known[store] = &knownLife{persisted: mark}
	return l.known[store], nil
}

// persist saves the highest sequence number that a peer has reported as synced. It is called when the peer's stream
// ends, which happens before the peer's directory can be replaced by an old copy. A power failure skips this call, so
// the host also saves the result of Witnessed.
func (l *lives) persist(store ident.StoreID) error {
	<-l.lock
	defer func() { l.lock <- struct{}{} }()
	known := l.known[store]
	mark := known.mark()
	if mark.Sequence == known.persisted.Sequence {
		return nil
	}
	if err := l.remember(store, mark); err != nil {
		return err
	}
	known.persisted = mark
	return nil
}

// Witnessed returns the newest accepted boot of each store, and what that boot is known to have synced.
func (t *Transport) Witnessed() map[ident.StoreID]*metapb.BootMark {
	l := t.lives
	<-l.lock
	defer func() { l.lock <- struct{}{} }()
	marks := make(map[ident.StoreID]*metapb.BootMark, len(l.known))
	for store, known := range l.known {
		marks[store] = known.mark()
	}
	return marks
}

func (k *knownLife) mark() *metapb.BootMark {
	return &metapb.BootMark{Boot: k.persisted.Boot, Nonce: k.persisted.Nonce, Sequence: max(k.persisted.Sequence, k.synced.Load())}
}

// noteHeartbeats records the highest synced sequence number that the heartbeats among the envelopes report.
func (k *knownLife) noteHeartbeats(envelopes []Envelope) {
	for i := range envelopes {
		if synced := envelopes[i].Synced; synced > k.synced.Load() {
			k.synced.Store(synced)
		}
	}
}

// checkLineage returns a *Refused if the peer runs on an old copy of its directory, and otherwise nil. The refusal
// has one of two reason codes that all releases take to mean an old copy.
func checkLineage(store ident.StoreID, seen *metapb.BootMark, claim lineage.Claim) error {
	err := lineage.Check(seen, claim)
	old, ok := errors.AsType[*lineage.OldCopyError](err)
	if !ok {
		return err
	}
	reason := peerpb.Refusal_REFUSAL_STALE_BOOT
	if claim.Boot == seen.Boot && claim.Nonce != seen.Nonce {
		reason = peerpb.Refusal_REFUSAL_SECOND_NONCE
	}
	return &Refused{Reason: reason, Text: fmt.Sprintf("store %d: %v", store, old), OldCopy: old.Detail}
}
