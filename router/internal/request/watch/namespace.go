package watch

import (
	"bytes"
	"context"
	"errors"
	"math"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

var errKeyspacesEnabled = errors.New("the cluster has enabled namespaces")

// Follow passes the changes of one namespace to another part of the router, for all databases and without values
// (F15). It returns when ctx ends or the watch fails. The first call of "send" marks the start: no later write is missed.
//
// The watch does not count towards Config.MaxWatches, so the caller must bound the number of calls.
func (h *Hub) Follow(ctx context.Context, n keyspace.Namespace, send func([]*kvpb.Change)) error {
	// The watch needs no memory limit, because it holds one message at a time and the messages have no values. If it
	// shared the memory limit of the clients' watches, slow clients could stall it.
	unlimited := &budget.Budget{Max: math.MaxInt64}
	r := &kvpb.WatchRequest{Prefix: n.Prefix(), KeysOnly: true}
	for {
		selected, d := selectionOf(r, nil)
		if d != nil {
			return kvpb.Error(d)
		}
		// All keys belong to the root until the cluster enables namespaces. The watch then narrows at its next token.
		hasAllKeys := n.IsRoot() && !h.config.Guard.HasKeyspaces()
		if n.IsRoot() && !hasAllKeys {
			selected.skipNamespaces()
		}
		w := h.newWatch(guard.Trusted(ctx), selected, Sink{Budget: unlimited, Send: func(m *kvpb.WatchResponse, charged int) error {
			send(m.Changes)
			unlimited.Release(charged)
			if hasAllKeys && m.ResumeToken != nil && h.config.Guard.HasKeyspaces() {
				r.ResumeToken = bytes.Clone(m.ResumeToken)
				return errKeyspacesEnabled
			}
			return nil
		}}, nil)
		w.keysOnly, w.internal = true, true
		if d := w.admit(); d != nil {
			return kvpb.Error(d)
		}
		if err := w.run(r); !errors.Is(err, errKeyspacesEnabled) {
			return err
		}
	}
}
