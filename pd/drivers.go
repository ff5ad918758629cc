package pd

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The leader records how many placement drivers there should be, so that it can report a missing one. etcd's list of
// members is not enough for that. A driver is replaced by removing one member and adding another. If the addition
// fails, the shorter list looks complete.
//
// The expected number rises automatically when etcd grows to a larger, odd number of members. Any other change needs
// an administrator.

// driverCount caches etcd's record of how many placement drivers the cluster should have. Only the coordinator
// changes that record.
type driverCount struct{ latest atomic.Pointer[countOfTerm] }

type countOfTerm struct {
	term *term
	n    int
}

// of returns the number of drivers that the cluster should have. It returns zero if that number has not been cached
// yet in the leadership term t.
func (d *driverCount) of(t *term) int {
	if latest := d.latest.Load(); latest != nil && latest.term == t {
		return latest.n
	}
	return 0
}

// update maintains the number of drivers that cluster health expects. It raises that number to "members", etcd's
// current size, if that is larger and odd. On its first call after an election, it loads the number from etcd.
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

// watchDrivers periodically updates etcd's record of how many drivers the cluster should have, and the view's list of
// the absent ones, because etcd announces no change of its members. It does so only while this driver leads.
func (s *Server) watchDrivers(ctx context.Context) error {
	for tick := time.Tick(250 * time.Millisecond); s.member.Load() != nil; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		if t := s.leading(); t != nil {
			t.withView(func(v *cluster.View) { v.SetAbsentDrivers(s.absentDrivers()) })
			// The error is ignored: the next tick tries again, and the coordinator logs problems with etcd.
			_ = t.runOnCoordinator(ctx, func(*coordinator) error { return s.drivers.update(t, len(s.member.Load().Members())) })
		}
	}
	return nil
}

// absentDrivers names the members of the embedded etcd that take no part in the election.
func (s *Server) absentDrivers() []string {
	member, e := s.member.Load(), s.election.Load()
	if member == nil || e == nil {
		return nil
	}
	return slices.DeleteFunc(member.Members(), e.Has)
}

// AcceptDrivers implements pdpb.PlacementServer. It makes the current number of drivers the expected one, so that
// cluster health stops warning about it.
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

// findDrivers reports placement drivers that do not run, have another history, or have no vote in etcd. The loss of a
// further driver could leave the rest without a quorum.
func (s *Server) findDrivers() (issues []health.Issue) {
	e := s.election.Load()
	if s.member.Load() == nil || e == nil {
		return nil
	}
	all := s.member.Load().Members()
	for _, name := range all {
		switch issue, differs := s.histories.issues()[name]; {
		case differs:
			issues = append(issues, issue)
		case s.member.Load().IsLearner(name):
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("placement driver %s has not finished joining, and has no vote", name),
				Todo: fmt.Sprintf("start it with this release and see its log, or run `miructl pd remove %s`", name),
			})
		case !e.Has(name):
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("placement driver %s does not run; %d of %d do", name, len(e.All), len(all)),
				Todo: "start it again, or one of that name with an empty directory (docs/operations/placement-driver.md)",
			})
		}
	}
	return append(issues, driverCountIssues(len(all), s.drivers.of(s.leading()))...)
}

// driverCountIssues returns an issue if etcd has fewer members than expected, or has grown to an even number. The
// expected number is zero if it is unknown.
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
