package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/accessfile"
	"github.com/miruvor/miruvor/tools/miructl/backup/replay"
)

const (
	// layoutPatience is above the longest switch of a namespace.
	layoutPatience = 30 * time.Second
	layoutPause    = time.Second
)

// ErrLayoutUnknown says that a cut may need another layout of a namespace than the backup has recorded.
var ErrLayoutUnknown = errors.New("a namespace changes its layout, and no placement driver has told the result: see miructl cluster health")

var errLayoutsOutdated = errors.New("a namespace has changed its layout since it was read")

// MatchingCut returns a cut at which each namespace served in the layout that the attachments record (G11). After each
// cut it asks "present", unless that is nil, for the cluster's namespaces. Before each further try it calls "reread",
// which must update the attachments.
func MatchingCut(ctx context.Context, from Cutter, create func(context.Context) (client.Cut, error), attached Attachments,
	present func(context.Context) []*pdpb.Namespace, reread func(),
) (client.Cut, error) {
	for began := time.Now(); ; {
		cut, err := create(ctx)
		if err != nil || (!attached.contradict(cut.Gates) && !attached.areOutdated(ctx, present)) {
			return cut, err
		}
		releaseCut(ctx, from, cut.Token)
		if time.Since(began) > layoutPatience {
			return client.Cut{}, ErrLayoutUnknown
		}
		sleep(ctx, layoutPause)
		reread()
	}
}

// contradict reports whether a prefix that serves by the attachments has a gate, or a copy has begun that they lack.
func (a Attachments) contradict(gates []*kvpb.Gate) bool {
	if len(gates) == 0 {
		return false
	}
	return slices.ContainsFunc(a.namespaces(), func(n *pdpb.Namespace) bool {
		covers := func(g *kvpb.Gate) bool {
			unknownCopy := g.Kind == kvpb.GateKind_GATE_KIND_LOADING && n.Spreading == nil
			return g.NamespaceId == n.Id && (unknownCopy || bytes.Equal(g.Prefix, access.NamespaceOf(n).Prefix()))
		}
		return !n.Removing && n.Restoring == 0 && slices.ContainsFunc(gates, covers)
	})
}

// areOutdated reports whether a namespace is new or has another layout by now. No gate shows the latter after a return to
// volume snapshots. Without any saved namespace, a restore finds the new ones by their keys.
func (a Attachments) areOutdated(ctx context.Context, present func(context.Context) []*pdpb.Namespace) bool {
	saved := a.namespaces()
	if len(saved) == 0 || present == nil {
		return false
	}
	isSaved, isSpread := map[string]bool{}, map[string]bool{}
	for _, n := range saved {
		isSaved[n.Name] = true
	}
	for _, n := range present(ctx) {
		if !isSaved[n.Name] {
			return true
		}
		isSpread[n.Name] = n.Spread
	}
	return slices.ContainsFunc(saved, func(n *pdpb.Namespace) bool {
		spread, exists := isSpread[n.Name]
		return exists && spread != n.Spread
	})
}

func (a Attachments) namespaces() (all []*pdpb.Namespace) {
	for _, name := range []string{NamespacesAttachment, UsersAttachment} {
		policy, _ := accessfile.Decode(a[name], func(string) {}) // A file that is missing records no layout.
		all = append(all, policy.GetNamespaces()...)
	}
	return all
}

func (a Attachments) unusedLayouts() map[keyspace.Namespace]bool {
	unused := map[keyspace.Namespace]bool{}
	for _, n := range a.namespaces() {
		unused[access.NamespaceOf(n).OtherLayout()] = true
	}
	return unused
}

// hiddenLayouts returns the layouts that have a gate. A closed one is not hidden until its copy is sealed.
func hiddenLayouts(gates []*kvpb.Gate) (hidden []keyspace.Namespace) {
	for _, g := range gates {
		isCopy := func(o *kvpb.Gate) bool {
			return o.NamespaceId == g.NamespaceId && o.Kind == kvpb.GateKind_GATE_KIND_LOADING
		}
		if g.Kind != kvpb.GateKind_GATE_KIND_CLOSED || !slices.ContainsFunc(gates, isCopy) {
			n, _, _ := keyspace.NamespaceOf(g.Prefix)
			hidden = append(hidden, n)
		}
	}
	return hidden
}

// EditFromCut applies the edit of a changed collection to its copy under another key of the same cluster (B16, G4). It
// repeats no write. If it returns false, the copy must be written whole.
func EditFromCut(ctx context.Context, kv *client.Client, cut client.Cut, changed *kvpb.Record, to client.StandbyWriter, key []byte) (bool, error) {
	once := func(ctx context.Context, call func(context.Context) error) error { return call(ctx) }
	e := &inPlaceEdit{to: gatedEditor{kv, to}, retry: once}
	inserted := &pieceReader{creation: &deltaCreation{from: kv, cut: cut}, record: changed}
	for inserted.begin(ctx); ; inserted.read(ctx) {
		if inserted.err != nil {
			return false, inserted.err
		}
		record := recordOfPiece(key, inserted.piece)
		record.ExpiryMs, record.Edit = changed.ExpiryMs, changed.Edit
		if err := e.add(record); err != nil {
			return false, err
		}
		if inserted.piece.Last || e.bytes > inPlaceBytes {
			break
		}
	}
	switch err := e.apply(ctx); {
	case errors.Is(err, replay.ErrRewrite), errors.Is(err, errEditLost):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("edit key %.80q: %w", key, err)
	}
	return true, nil
}

type gatedEditor struct {
	*client.Client
	writer client.StandbyWriter
}

func (e gatedEditor) Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (bool, error) {
	return e.writer.Edit(ctx, r)
}
