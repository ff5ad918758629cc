package etcd

import (
	"context"
	"slices"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// A machine that boots without its data disk joins etcd with an empty directory. The new member replaces the old
// member, whose files are on the missing disk. When the disk is back, the other members refuse the old member, and
// the machine has to join once more (R78).

// Superseded reports whether this stopped member has been replaced: the others serve with a later member of the same
// name and address. It is false if an administrator has removed this member, or if its name has moved to another
// address. In those two cases the member must not rejoin.
func (s *Server) Superseded(ctx context.Context, c Config) bool {
	listed, err := c.members()
	if err != nil {
		return false
	}
	isSuccessor := func(m *membership.Member) bool {
		return m.ID != s.etcd.Server.MemberID() && c.hasPlaceOf(m, listed)
	}
	answers := slices.DeleteFunc(c.askPeers(ctx, listed), func(a peerAnswer) bool {
		return a.cluster != s.etcd.Server.Cluster().ID().String() || !slices.ContainsFunc(a.members, isSuccessor)
	})
	_, err = c.findServing(ctx, answers)
	return err == nil
}

// SetAside closes the member and moves its files away, so that the driver joins as a new member at the next start.
func (s *Server) SetAside(ctx context.Context) error {
	if err := s.Close(ctx); err != nil {
		return err
	}
	place, err := lockDir(s.place.Name())
	if err != nil {
		return err
	}
	defer place.Close()
	return Config{Dir: place.Name()}.setAside()
}
