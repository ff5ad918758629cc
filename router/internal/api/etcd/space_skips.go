package etcd

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// knownSkips has the skips of an etcd (E10). Within a history, they change only with the head's number of jumps.
type knownSkips struct {
	history history
	jumps   uint64
	skips   core.Skips
}

// skipsOf returns all skips up to a head, and perhaps later ones.
func (s *space) skipsOf(ctx context.Context, h *head) (core.Skips, error) {
	if h.Jumps == 0 {
		return nil, nil
	}
	if known := s.skips.Load(); known != nil && known.history == h.history && known.jumps == h.Jumps {
		return known.skips, nil
	}
	records, _, err := s.fetchRecords(ctx, &kvpb.FetchRequest{Keys: [][]byte{s.keys.Skips()}})
	if err != nil {
		return nil, err
	}
	known := &knownSkips{history: h.history, jumps: h.Jumps}
	if records[0].Found {
		if known.skips, err = core.DecodeSkips(records[0].Value); err != nil {
			return nil, err
		}
	}
	s.skips.Store(known)
	return known.skips, nil
}

// isCompacted reports whether a client must read its keys again, because a revision is too old or of a lost history.
func (h *head) isCompacted(revision int64) bool { return revision < h.Floor || h.skips.Lacks(revision) }

// headForWatch reads the head for a new watch. One that starts in the future may come from a lost history. A command
// then causes the skip that is due, so that the client learns of the loss even if the etcd is idle.
func (s *space) headForWatch(ctx context.Context, start int64) (head, error) {
	h, err := s.head(ctx)
	if err == nil && start > h.Revision+1 {
		if _, err = s.send(ctx, &core.Command{Kind: core.Nothing}); err == nil {
			h, err = s.head(ctx)
		}
	}
	if err != nil {
		return h, err
	}
	return h, s.witnessHead(ctx, h)
}

// cancelSkipped ends the watches whose start has been skipped, before they get any later event.
func (s *watchStream) cancelSkipped(h *head) error {
	if h.Jumps <= s.checkedJumps {
		return nil
	}
	s.checkedJumps = h.Jumps
	for _, w := range s.watches {
		if first := h.skips.FirstStart(w.start); first != w.start {
			if err := s.cancelCompacted(w, first, ""); err != nil {
				return err
			}
		}
	}
	return nil
}
