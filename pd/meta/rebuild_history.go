package meta

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// History lists the recent leadership terms of the drivers, ending with the present one. It is used to detect that
// etcd was restored from old data (R51). Each store keeps a copy of etcd's records, labelled with the term that wrote
// it, and the driver looks that term up in the History.
//
// Comparing version numbers would not be enough. A restored etcd reuses the numbers for new changes, and would
// eventually look newer than the stores' copies.
type History []PastTerm

// PastTerm describes one period in which a placement driver led.
type PastTerm struct {
	Term  uint64 `json:"term"`
	Nonce uint64 `json:"nonce"`
	// First is the version that etcd's records had when the term began (see Snapshot.Version).
	First uint64 `json:"first"`
}

// ExtendHistory adds this term to the list of recent terms in etcd, and returns that list. It also chooses the random
// nonce that identifies the term. Call it before Term.Snapshot, because every snapshot carries that nonce.
func (t *Term) ExtendHistory(ctx context.Context) (History, error) {
	t.nonce = rand.Uint64() | 1
	snapshot, err := t.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	var h History
	if err := t.readJSON(ctx, historyKey, &h); err != nil {
		return nil, err
	}
	h = append(h, PastTerm{Term: t.Number(), Nonce: t.nonce, First: snapshot.Version()})
	h = h[max(0, len(h)-maxHistory):]
	return h, t.writeJSON(ctx, historyKey, h)
}

// Covers reports whether etcd has every change that is in c, a store's copy of etcd's records.
//
// A copy names the leadership term that wrote it, by number and random nonce. A copy from a past term must be no
// newer than etcd was at the end of that term. The present term has no such bound yet, so only the nonce proves that
// its changes came from this etcd. Releases up to 0.5 omit the nonce. Covers returns false if such a copy has changes
// from the present term.
func (h History) Covers(c *pdpb.RecordsCopy) bool {
	if c.GetVersion() == 0 {
		return true
	}
	known := slices.ContainsFunc(h, func(p PastTerm) bool { return p.Term == c.Term && p.Nonce == c.TermNonce })
	if !known && c.TermNonce != 0 && c.Term >= h[0].Term {
		return false
	}
	if next := slices.IndexFunc(h, func(p PastTerm) bool { return p.Term > c.Term }); next >= 0 {
		return c.Version <= h[next].First
	}
	present := h[len(h)-1]
	return known || c.Term == present.Term && c.Version <= present.First
}
