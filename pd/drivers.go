package pd

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// etcd forgets a removed member, so a replacement that fails halfway would leave a smaller cluster that looks
// complete. The leader therefore stores how many drivers there should be. It raises that number whenever etcd has
// more members and their count is odd. Only an administrator can lower the number, or make it even.

// driverCount caches the expected number of placement drivers, which etcd stores. The coordinator writes it.
type driverCount struct{ latest atomic.Pointer[countOfTerm] }

type countOfTerm struct {
	term *term
	n    int
}

// of returns the expected number of drivers if it was read during term t, and otherwise zero.
func (d *driverCount) of(t *term) int {
	if latest := d.latest.Load(); latest != nil && latest.term == t {
		return latest.n
	}
	return 0
}

// update reads the expected number of drivers from etcd, once in each term. It raises the expected number if etcd has
// a larger, odd number of members.
func (d *driverCount) update(t *term, members int) error {
	n := d.of(t)
	if n == 0 {
		var err error
		if n, err = t.metaTerm.ReadDriverCount(t.ctx); err != nil {
			return err
		}
	}
	if members > n && members%2 == 1 {
		return d.write(t, members)
	}
	d.latest.Store(&countOfTerm{t, max(n, 1)})
	return nil
}

func (d *driverCount) write(t *term, n int) error {
	if err := t.metaTerm.WriteDriverCount(t.ctx, n); err != nil {
		d.latest.Store(nil) // the failed write may have taken effect, so the number must be read again
		return err
	}
	d.latest.Store(&countOfTerm{t, n})
	return nil
}

// watchDrivers keeps the expected number of drivers current while this driver leads.
func (s *Server) watchDrivers(ctx context.Context) error {
	for tick := time.Tick(250 * time.Millisecond); s.member.Load() != nil; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		if t := s.leading(); t != nil {
			// The error is ignored: the next tick tries again, and the coordinator logs problems with etcd.
			_ = t.runOnCoordinator(ctx, func(*coordinator) error { return s.drivers.update(t, len(s.member.Load().Members())) })
		}
	}
	return nil
}

// AcceptDrivers implements pdpb.PlacementServer.
func (a *admin) AcceptDrivers(ctx context.Context, req *pdpb.AcceptDriversRequest) (*pdpb.AcceptDriversResponse, error) {
	s := a.service.server
	return &pdpb.AcceptDriversResponse{}, a.do(ctx, func(c *coordinator) error {
		member := s.member.Load()
		if member == nil {
			return meta.Refuse("with an external etcd, any number of placement drivers is healthy")
		}
		members := len(member.Members())
		if int(req.Count) != members {
			return meta.Refuse("the number of placement drivers is %d, not %d: add or remove them first (docs/operations/placement-driver.md)", members, req.Count)
		}
		return s.drivers.write(c.term, members)
	})
}

// findDrivers reports placement drivers that do not run, or are no longer members of etcd. The loss of a further
// driver could leave the rest without a quorum.
func (s *Server) findDrivers() (issues []health.Issue) {
	e := s.election.Load()
	if s.member.Load() == nil || e == nil {
		return nil
	}
	all := s.member.Load().Members()
	for _, name := range all {
		if !e.Has(name) {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("placement driver %s does not run; %d of %d do", cmp.Or(name, "(not started yet)"), len(e.All), len(all)),
				Todo: "start it again, or one of that name with an empty directory (docs/operations/placement-driver.md)",
			})
		}
	}
	return append(issues, driverCountIssues(len(all), s.drivers.of(s.leading()))...)
}

// driverCountIssues compares the number of etcd members with the expected number of drivers. The argument expected is
// zero if that number is unknown.
func driverCountIssues(members, expected int) []health.Issue {
	var what string
	switch {
	case expected == 0 || members == expected:
		return nil
	case members < expected:
		what = fmt.Sprintf("the number of placement drivers has fallen from %d to %d", expected, members)
	case members%2 == 0:
		what = fmt.Sprintf("the number of placement drivers is even: %d tolerate no more failures than %d", members, members-1)
	default:
		return nil
	}
	return []health.Issue{{
		What: what,
		Todo: fmt.Sprintf("start a new one (docs/operations/placement-driver.md), or if this is intended, `miructl cluster accept-drivers %d`", members),
	}}
}
