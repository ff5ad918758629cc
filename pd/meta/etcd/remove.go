package etcd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Before a driver is removed, Probe tests which etcd members are running. probeTimeout is how long it waits for their
// answers. The time is short, because an administrator is waiting. A slower member counts as stopped, which at worst
// makes the driver refuse a safe removal.
const probeTimeout = time.Second

// Member is a member of the embedded etcd.
type Member struct {
	ID uint64
	// Name is the member's name, or its peer address if the member has never started.
	Name       string
	ClientAddr string
	// Serves is set if the member has just answered a request that needs the quorum.
	Serves bool
}

// Probe returns the members sorted by name, and tests whether each member serves.
func (s *Server) Probe(ctx context.Context) ([]Member, error) {
	list, err := s.client.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the members of etcd: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	members := make([]Member, len(list.Members))
	var probes sync.WaitGroup
	for i, m := range list.Members {
		probes.Go(func() {
			members[i] = Member{m.ID, cmp.Or(m.Name, firstAddr(m.PeerURLs)), firstAddr(m.ClientURLs), Config{TLS: s.files}.serves(ctx, m.ClientURLs)}
		})
	}
	probes.Wait()
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return members, nil
}

func firstAddr(urls []string) string {
	_, addr, _ := strings.Cut(cmp.Or(urls...), "://")
	return addr
}

// Remove removes another member. The caller must check that the remaining members have a quorum, because etcd does
// not check that.
func (s *Server) Remove(ctx context.Context, m Member) error {
	// If the member is etcd's leader, transfer the leadership first. A leader stops once it has removed itself,
	// perhaps before the others know that the removal is committed.
	if server := s.etcd.Server; server.Lead() == m.ID {
		if err := server.MoveLeader(ctx, m.ID, uint64(server.MemberID())); err != nil {
			return fmt.Errorf("take the leadership of etcd from %s: %w", m.Name, err)
		}
	}
	if _, err := s.client.MemberRemove(ctx, m.ID); err != nil {
		return fmt.Errorf("remove %s from etcd: %w", m.Name, err)
	}
	return nil
}
