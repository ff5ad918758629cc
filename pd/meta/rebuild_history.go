package meta

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// History lists the drivers' recent terms, ending with the present one. It serves to detect that etcd was restored from
// old data (R51). Each store has a backup copy of etcd's records, labelled with a term. If etcd does not know that
// term, or knows fewer changes from it, etcd lacks data.
//
// Comparing version numbers alone would not be enough. A restored etcd reuses the numbers, and would eventually look
// newer than the stores' copies.
type History []PastTerm

// PastTerm describes one period in which a placement driver led.
type PastTerm struct {
	Term  uint64 `json:"term"`
	Nonce uint64 `json:"nonce"`
	// First is the version that etcd's records had when the term began (see RecordSet.Version).
	First uint64 `json:"first"`
}

// ExtendHistory adds this driver's term as leader to the list of recent terms in etcd, and returns the list. It also
// gives the term a random ID, the nonce. Call it before Term.RecordSet, which labels its result with the nonce.
func (t *Term) ExtendHistory(ctx context.Context) (History, error) {
	t.nonce = rand.Uint64() | 1
	recordSet, err := t.RecordSet(ctx)
	if err != nil {
		return nil, err
	}
	var h History
	if err := t.readJSON(ctx, historyKey, &h); err != nil {
		return nil, err
	}
	h = append(h, PastTerm{Term: t.Number(), Nonce: t.nonce, First: recordSet.Version()})
	h = h[max(0, len(h)-maxHistory):]
	return h, t.writeJSON(ctx, historyKey, h)
}

// Covers reports whether etcd has every change in c, which is a store's backup copy of etcd's records.
//
// The copy is labelled with the term of the driver that sent it. The label has a number and a random nonce, and must
// match the History. For a past term, the copy must also be no newer than etcd was when that term ended.
//
// Releases up to 0.5 omit the nonce, so the label proves nothing. Their copies must be no newer than etcd was when
// the present term began.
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
	return known || (c.Term == present.Term && c.Version <= present.First)
}
