package meta

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// History lists the last terms of this etcd, and ends with the present term. It shows whether a store's copy of the
// records comes from one of these terms (R51). Comparing versions is not enough: a driver on an old directory reuses
// the numbers of terms and versions, and eventually exceeds the numbers that it has lost.
type History []PastTerm

// PastTerm is one term of a History.
type PastTerm struct {
	Term  uint64 `json:"term"`
	Nonce uint64 `json:"nonce"`
	// First is the version of the records when the term began.
	First uint64 `json:"first"`
}

// ExtendHistory adds this term to the history. It must be called before the term's first Snapshot.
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

// Covers reports whether etcd has every change that a store's copy of the records has. Stores and drivers up to
// release 0.5 do not record the nonce of a term. If a copy without a nonce has changes under the present term's
// number, they may come from another etcd, so the copy is not covered.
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
