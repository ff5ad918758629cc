package etcd

import (
	"context"
	"slices"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// This file handles a driver whose data disk was missing for a while (R78). Without the disk, the driver finds an
// empty directory, and joins etcd as a new member in place of its old one. When the disk is back, the driver starts
// as the old member, which the others now refuse. It must then join once more.

// Superseded reports whether a newer etcd member has taken the name and address of this stopped member. That happens
// if the driver once started without its data disk, and so joined as a new member. If the result is true, the driver
// may join again.
//
// The result is false if an administrator has removed the member, or if its name is in use at another address. The
// driver must then not rejoin.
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
