package etcd

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// reportProgress follows a turn that has served the marked watches up to a revision.
func (s *watchStream) reportProgress(revision int64, requested bool) error {
	switch {
	case !requested:
	case revision < s.newest: // A watch that was created since the request is ahead of the follower.
		s.follower.requestProgress(s)
	case s.owing > 0:
		s.follower.mu.Lock()
		s.progressDue = true
		s.follower.mu.Unlock()
	case !s.awaitsFuture(revision):
		if err := s.sendProgress(noWatch, revision); err != nil {
			return err
		}
	}
	if !s.tickDue || revision < s.newest {
		return nil
	}
	s.tickDue = false
	for _, w := range s.watches {
		if w.wantsProgress && !w.sentEvents && !w.owesEvents && revision >= w.start {
			if err := s.sendProgress(w.id, revision); err != nil {
				return err
			}
		}
		w.sentEvents = false
	}
	return nil
}

// awaitsFuture reports whether a watch starts after the revision. etcd then ignores a request for progress.
func (s *watchStream) awaitsFuture(revision int64) bool {
	if revision >= s.latestStart {
		return false
	}
	for _, w := range s.watches {
		if revision < w.start {
			return true
		}
	}
	return false
}

func (s *watchStream) sendProgress(id, revision int64) error {
	s.newest = revision
	return s.wire.Send(&pb.WatchResponse{Header: s.server.header(s.space, revision), WatchId: id})
}
