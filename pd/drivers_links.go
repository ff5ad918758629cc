package pd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// driverLinks tests that this driver can connect to every address of the other running drivers. The driver sends the
// results to the leader. A working quorum can hide a broken connection: two drivers that cannot reach each other keep
// serving as long as both reach the third.
type driverLinks struct {
	// states holds the latest test result of each connection with another driver. Only the goroutine of watchLinks
	// uses it.
	states map[link]*linkState
	// The field "report" lists the broken connections between this driver and the others. A connection counts as
	// broken once it has been failing for linkFailedAfter. The field is nil while no connection is broken, but some
	// are still in doubt.
	report atomic.Pointer[pdpb.DriverLinks]
	// silent names the drivers whose reports do not reach this driver. It applies only while this driver leads.
	silent atomic.Pointer[[]string]
}

// link is one connection that this driver tests. It leads from this driver to a port of another driver, or from
// another driver to this one.
type link struct {
	name string
	kind linkKind
	port etcd.Port
	// candidacy identifies the other driver's entry in the leader election, and changes when that driver restarts.
	// After a restart the link thus counts as new, and its old test results are dropped.
	candidacy uint64
}

type linkKind int

const (
	toEtcd linkKind = iota
	toDriver
	// fromDriver is the connection from another driver to this one, the leader. The leader tests it by watching for
	// that driver's status reports. The other driver could not report a failure, because the report would need the
	// same connection.
	fromDriver
)

type linkState struct {
	tested, failingSince time.Time
	err                  error
}

func (s *Server) watchLinks(ctx context.Context) error {
	member := s.member.Load()
	if member == nil {
		// With an external etcd, there is no need to test the connections between drivers, because etcd's quorum does
		// not depend on them. Report that none is broken.
		s.links.report.Store(&pdpb.DriverLinks{})
		return nil
	}
	for tick := time.Tick(linkRetryInterval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		if s.election.Load() != nil {
			s.links.update(s.listLinks(member), len(member.Members()), time.Now(), func(l link) error { return s.testLink(ctx, member, l) })
		}
	}
}

func (s *Server) listLinks(member *etcd.Server) (links []link) {
	e := s.election.Load()
	for i, c := range e.All {
		ports := member.PortsOf(c.Name)
		if c.Name == s.config.Name || len(ports) == 0 {
			continue
		}
		for _, port := range ports {
			links = append(links, link{c.Name, toEtcd, port, e.Began(i)})
		}
		links = append(links, link{c.Name, toDriver, etcd.Port{Addr: c.Addr}, e.Began(i)})
		// If this driver leads, also test that the other driver's status reports arrive here.
		if s.leading() != nil {
			links = append(links, link{c.Name, fromDriver, etcd.Port{Addr: c.Addr}, e.Began(i)})
		}
	}
	return links
}

func (s *Server) testLink(ctx context.Context, member *etcd.Server, l link) error {
	switch l.kind {
	case toEtcd:
		return member.Reach(ctx, l.port)
	case toDriver:
		return s.reachDriver(ctx, l.port.Addr)
	case fromDriver:
		if !s.processes.reportedSince(driverPrefix+l.port.Addr, time.Now().Add(-linkTestInterval)) {
			return errors.New("no report")
		}
	}
	return nil
}

func (s *Server) reachDriver(ctx context.Context, addr string) error {
	conn, err := dial.GRPC("passthrough:///"+addr, grpc.WithTransportCredentials(s.forward.credentials))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, followerReportTimeout)
	defer cancel()
	if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
		return errors.New(dial.Explain(status.Convert(err).Message()))
	}
	return nil
}

// update tests the connections to other drivers, and publishes the results. It skips connections that have passed a
// test within linkTestInterval.
func (d *driverLinks) update(links []link, members int, now time.Time, test func(link) error) {
	states := map[link]*linkState{}
	var tests sync.WaitGroup
	for _, l := range links {
		state := cmp.Or(d.states[l], &linkState{})
		states[l] = state
		if state.err == nil && now.Sub(state.tested) < linkTestInterval {
			continue
		}
		if state.err == nil {
			state.failingSince = now
		}
		state.tested = now
		tests.Go(func() { state.err = test(l) })
	}
	tests.Wait()
	d.states = states
	d.publish(links, members, now)
}

func (d *driverLinks) publish(links []link, members int, now time.Time) {
	report, undecided := &pdpb.DriverLinks{Members: uint32(members)}, false
	var silent []string
	for _, l := range links {
		switch state := d.states[l]; {
		case state.err == nil:
		case now.Sub(state.failingSince) < linkFailedAfter:
			undecided = undecided || l.kind != fromDriver
		case l.kind == fromDriver:
			silent = append(silent, l.name)
		case !slices.ContainsFunc(report.Failed, func(f *pdpb.DriverLink) bool { return f.Name == l.name }):
			cause := strings.ToValidUTF8(fmt.Sprintf("%.160v", state.err), "?")
			report.Failed = append(report.Failed, &pdpb.DriverLink{Name: l.name, Addr: l.port.Addr, Cause: cause})
		}
	}
	if undecided && len(report.Failed) == 0 {
		report = nil
	}
	d.report.Store(report)
	d.silent.Store(&silent)
}

// issues returns one issue for each address that a running driver cannot reach.
func (d *driverLinks) issues(status *pdpb.ClusterStatusResponse) (issues []health.Issue) {
	for _, p := range status.Processes {
		if !slices.Contains(status.Pds, strings.TrimPrefix(p.Report.Name, driverPrefix)) {
			continue
		}
		for _, f := range p.Report.DriverLinks.GetFailed() {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("the %s cannot connect to %s at %s, so the drivers may not survive a failure: %s", p.Report.Name, f.Name, f.Addr, f.Cause),
				Todo: fmt.Sprintf("check the firewall and the certificates; if %s has a new address, put that into its --initial-cluster and restart it", f.Name),
			})
		}
	}
	for _, name := range *cmp.Or(d.silent.Load(), new([]string)) {
		issues = append(issues, health.Issue{
			What: fmt.Sprintf("placement driver %s runs, but its reports do not reach the leading one at %s", name, status.PdLeader),
			Todo: "check the firewall, the certificates and the leader's --advertise-addr",
		})
	}
	return issues
}
