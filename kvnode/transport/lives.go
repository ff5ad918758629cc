package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// The type "lives" detects a peer that has restarted from an old copy of its data directory (R1). It remembers two
// numbers for each peer: the newest boot, and the last synced sequence number of the peer's engine. If either number
// goes backwards, the peer is using an old copy.
//
// A store that was away can accept a copy, and would then take the original for one. So a boot counts as passive until
// it shows that its replicas may act, and a passive boot is no proof against another one (R91):
//
//   - A boot that contradicts only passive ones is refused provisionally, which does not stop it.
//   - It is accepted once it is uncontested ([Config.Uncontested]). No store has then heard from a replica of the
//     passive boots, so no vote or entry depends on them.
type lives struct {
	remember func(ident.StoreID, *metapb.BootMark) error

	// lock is a mutex that guards the map below. Its holder may be writing to disk, so a wait for it can be long. It
	// is a channel so that such a wait can be cancelled.
	lock  chan struct{}
	known map[ident.StoreID]*knownLife
}

// knownLife describes the newest boot of a peer whose handshake this store has accepted.
type knownLife struct {
	// persisted is what this store has saved on disk about the peer's boot. lives.lock guards it.
	persisted *metapb.BootMark
	// synced is the highest sequence number that the peer's engine has synced, according to the peer's heartbeats.
	// The goroutine that reads the peer's stream updates it.
	synced atomic.Uint64
	// passive mirrors whether persisted.LastActive is set, for readers without the lock.
	passive atomic.Bool
	// order grows with each accepted boot of the peer. Boot numbers fall if a passive boot is given up.
	order int
}

func newKnownLife(persisted *metapb.BootMark, order int) *knownLife {
	k := &knownLife{persisted: persisted, order: order}
	k.passive.Store(persisted.LastActive != nil)
	return k
}

func newLives(known map[ident.StoreID]*metapb.BootMark, remember func(ident.StoreID, *metapb.BootMark) error) *lives {
	l := &lives{remember: remember, lock: make(chan struct{}, 1), known: map[ident.StoreID]*knownLife{}}
	for store, mark := range known {
		l.known[store] = newKnownLife(mark, 0)
	}
	l.lock <- struct{}{}
	return l
}

// admit checks the boot that a peer reports in a handshake. It refuses a peer that runs on an old copy of its data
// directory. A boot that is new to this store is persisted before the peer is accepted.
func (l *lives) admit(ctx context.Context, store ident.StoreID, claim lineage.Claim) (*knownLife, error) {
	select {
	case <-l.lock:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { l.lock <- struct{}{} }()
	known := cmp.Or(l.known[store], newKnownLife(&metapb.BootMark{}, 0))
	if err := known.check(store, claim); err != nil {
		return nil, err
	}
	mark := &metapb.BootMark{Boot: claim.Boot, Nonce: claim.Nonce, Sequence: claim.Synced, LastActive: known.lastActive()}
	if lineage.SameBoot(known.persisted, mark) {
		return known, nil
	}
	if err := l.remember(store, mark); err != nil {
		return nil, fmt.Errorf("remember boot %d of store %d: %w", claim.Boot, store, err)
	}
	l.known[store] = newKnownLife(mark, known.order+1)
	return l.known[store], nil
}

// check returns a *Refused unless the claim may continue or replace this boot.
func (k *knownLife) check(store ident.StoreID, claim lineage.Claim) error {
	err := checkLineage(store, k.mark(), claim)
	refused, ok := errors.AsType[*Refused](err)
	sameProcess := claim.Boot == k.persisted.Boot && claim.Nonce == k.persisted.Nonce
	if !ok || sameProcess || lineage.Check(k.lastActive(), claim) != nil {
		return err
	}
	if claim.Uncontested {
		return nil
	}
	refused.OldCopy.Provisional = true
	return refused
}

func (k *knownLife) lastActive() *metapb.BootMark { return cmp.Or(k.persisted.LastActive, k.mark()) }

// showsActivity is false only for the heartbeats of a store whose replicas may not act yet. Other heartbeats must
// count, because two followers exchange nothing else.
func showsActivity(e Envelope) bool { return e.Nonce == 0 || e.Synced != 0 }

var errSuperseded = errors.New("another boot of the store has been accepted since")

// activate persists that a boot is not passive. It must succeed before any message of its replicas is delivered.
func (l *lives) activate(store ident.StoreID, known *knownLife) error {
	if !known.passive.Load() {
		return nil
	}
	<-l.lock
	defer func() { l.lock <- struct{}{} }()
	if l.known[store] != known {
		return errSuperseded
	}
	// The sequence number stays as it was, because a clone must not inherit a newer one (R69).
	mark := &metapb.BootMark{Boot: known.persisted.Boot, Nonce: known.persisted.Nonce, Sequence: known.persisted.Sequence}
	if err := l.remember(store, mark); err != nil {
		return fmt.Errorf("remember boot %d of store %d: %w", mark.Boot, store, err)
	}
	known.persisted = mark
	known.passive.Store(false)
	return nil
}

// persist saves the highest engine sequence number that a peer has reported as synced. If the peer later reports a
// lower number, it has restarted from an old copy of its data directory.
//
// persist is called when the peer's stream ends, which happens before any such restart. The store also saves these
// numbers periodically, in case it loses power while the stream is open.
func (l *lives) persist(store ident.StoreID) error {
	<-l.lock
	defer func() { l.lock <- struct{}{} }()
	known := l.known[store]
	mark := known.mark()
	mark.LastActive = known.persisted.LastActive
	if mark.Sequence == known.persisted.Sequence {
		return nil
	}
	if err := l.remember(store, mark); err != nil {
		return err
	}
	known.persisted = mark
	return nil
}

// Witnessed returns, for each peer, the newest boot that this store has accepted, and the last engine sequence number
// that the peer has reported as synced.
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

// noteHeartbeats records how far the peer has synced its engine to disk, according to any heartbeats among the
// envelopes.
func (k *knownLife) noteHeartbeats(envelopes []Envelope) {
	for i := range envelopes {
		if synced := envelopes[i].Synced; synced > k.synced.Load() {
			k.synced.Store(synced)
		}
	}
}

// checkLineage returns a *Refused if the peer runs on an old copy of its directory, and otherwise nil. The reason is
// STALE_BOOT or SECOND_NONCE, and Refused.OldCopy has the exact cause.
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
