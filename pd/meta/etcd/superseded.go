package etcd

import (
	"context"
	"slices"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// This file handles a driver whose data disk was missing for a while (R78). Without the disk, the driver finds an
// empty directory, and joins etcd as a new member in place of its old one. When the disk is back, the driver starts
// as the old member, which the others now refuse. It must then join once more.

// Superseded reports whether this driver may rejoin etcd after its member was removed.
//
// The result is true if a newer member has the same name and address. That member was this same driver, started at a
// time when its data disk was missing.
//
// The result is false if an administrator removed the member, or if the name is now in use at another address.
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
