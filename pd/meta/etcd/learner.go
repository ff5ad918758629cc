package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// A member joins as a learner, which does not count towards the quorum, so a failed join cannot stop the others (R78).
// The learner asks for its promotion itself. That proves that it runs.

// becomeVoter returns nil once this member votes, and an error if it is closed first.
func (s *Server) becomeVoter(c Config) error {
	c.Waiting = nil // Start has returned
	ctx := s.client.Ctx()
	return c.await(ctx, func() error {
		if err := s.promote(ctx); err != nil {
			return fmt.Errorf("it has joined them, but has no vote yet: %w", err)
		}
		return nil
	})
}

func (s *Server) promote(ctx context.Context) error {
	server := s.etcd.Server
	if !s.IsLearner(server.Cfg.Name) {
		return nil
	}
	leader := server.Cluster().Member(server.Leader())
	if leader == nil {
		return errors.New("etcd has no leader")
	}
	// PromoteMember would call an unreachable leader again and again, without a pause.
	if err := (Config{TLS: s.files}).askPeer(ctx, leader.PeerURLs[0]).err; err != nil {
		return fmt.Errorf("connect to %s: %w", leader.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if _, err := server.PromoteMember(ctx, uint64(server.MemberID())); err != nil {
		return err
	}
	for s.IsLearner(server.Cfg.Name) && ctx.Err() == nil {
		time.Sleep(firstEntryPause) // the leader has applied the change, and this member is about to
	}
	return ctx.Err()
}

// IsLearner reports whether the named member has joined, but has no vote yet.
func (s *Server) IsLearner(name string) bool {
	return slices.ContainsFunc(s.etcd.Server.Cluster().Members(), func(m *membership.Member) bool { return m.IsLearner && nameOf(m) == name })
}

// checkVoter fails for a learner's directory, on which --alone would leave etcd without any voter.
func (c Config) checkVoter() error {
	if self, _, _ := readMembers(c.Dir); self != nil && self.IsLearner { // etcd reports unreadable files
		return errors.New("--alone: this placement driver has not finished joining: use another, or recover from the stores (docs/operations/placement-driver.md)")
	}
	return nil
}
