package pd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// processReports holds the latest status report of each store, router and other driver. They send these reports with
// the Discover RPC.
type processReports struct {
	mu  sync.Mutex
	all map[processKey]processReport
}

// processKey identifies a process. It includes the machine, because routers on different machines may advertise the
// same address.
type processKey struct{ name, machine string }

type processReport struct {
	at      time.Time
	aheadMs int64 // how far the process's clock is ahead, judged by this report alone
	status  *pdpb.ProcessStatus
}

// note saves the latest status report of a store, router or driver. The report replaces the previous one from the
// same process.
func (p *processReports) note(req *pdpb.DiscoverRequest, now time.Time) {
	if req.GetProcess() == nil || proto.Size(req.Process) > maxProcessReportBytes {
		return
	}
	key := processKey{req.Process.Name, req.Process.Machine}
	report := processReport{now, req.Process.ClockMs - now.UnixMilli(), processStatus(req)}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	previous, known := p.all[key]
	if !known && len(p.all) >= maxProcessReports {
		return
	}
	if known {
		// Each report gives an estimate of how far the sender's clock is ahead. A delayed report gives too low an
		// estimate, so use the higher of the last two.
		report.status.ClockAheadMs = new(max(report.aheadMs, previous.aheadMs))
	}
	if p.all == nil {
		p.all = map[processKey]processReport{}
	}
	p.all[key] = report
}

// list returns the latest status of each store, router and driver, sorted by name. It leaves out expired reports. The
// caller passes the report of this driver, the leader, as the first argument.
func (p *processReports) list(own *pdpb.DiscoverRequest, now time.Time) []*pdpb.ProcessStatus {
	leader := processStatus(own)
	leader.ClockAheadMs = new(int64(0))
	all := []*pdpb.ProcessStatus{leader}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	for _, r := range p.all {
		all = append(all, r.status)
	}
	slices.SortFunc(all, func(a, b *pdpb.ProcessStatus) int { return strings.Compare(a.Report.Name, b.Report.Name) })
	return all
}

// medianAhead returns how far the median clock of the other processes is ahead of this driver's clock, or zero if
// none has reported.
func (p *processReports) medianAhead(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	if len(p.all) == 0 {
		return 0
	}
	var ahead []time.Duration
	for _, r := range p.all {
		// r.aheadMs would be wrong if this driver's clock has stepped since the report.
		ahead = append(ahead, time.UnixMilli(r.status.Report.ClockMs).Add(now.Sub(r.at)).Sub(now))
	}
	slices.Sort(ahead)
	return ahead[len(ahead)/2]
}

// reportedSince reports whether a status report from the named process has arrived after the given time.
func (p *processReports) reportedSince(name string, since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, r := range p.all {
		if key.name == name && r.at.After(since) {
			return true
		}
	}
	return false
}

// expire removes the old status reports. They have the same lifetime as reports of certificate problems. The caller
// must hold p.mu.
func (p *processReports) expire(now time.Time) {
	maps.DeleteFunc(p.all, func(_ processKey, r processReport) bool { return now.Sub(r.at) > certificateReportShown })
}

func processStatus(req *pdpb.DiscoverRequest) *pdpb.ProcessStatus {
	status := &pdpb.ProcessStatus{Report: req.Process}
	if len(req.CertificateIssues) > 0 {
		status.CertificateIssue = fmt.Sprintf("%.600s", req.CertificateIssues[0].What)
		status.CertificateTodo = fmt.Sprintf("%.300s", req.CertificateIssues[0].Todo)
	}
	return status
}

func (s *Server) noteProcess(ctx context.Context, req *pdpb.DiscoverRequest) {
	if s.fromProcess(ctx) {
		s.processes.note(req, time.Now())
	}
}

// passReportOn forwards the status report of a store, router or driver to the leading driver. This is needed because
// a process reports to whichever driver it is connected to, even if that driver does not lead.
func (s *Server) passReportOn(ctx context.Context, req *pdpb.DiscoverRequest, own ident.ClusterID) {
	caller := client.CallerOf(ctx)
	conn, _ := s.forward.leader()
	if conn == nil || !s.fromProcess(ctx) || own.Conflicts(caller.Cluster) {
		return
	}
	ctx, cancel := context.WithTimeout(caller.Outgoing(s.originOf(ctx).Forwarded(ctx, s.config.Name)), passReportTimeout)
	defer cancel()
	// An error is ignored, because the process reports again within seconds.
	_, _ = pdpb.NewPDClient(conn).Discover(ctx, req)
}

// fromProcess reports whether the caller is a store, router or placement driver.
func (s *Server) fromProcess(ctx context.Context) bool {
	return s.config.TLS.AdmitsAsNode(tlsconfig.PeerFrom(ctx)) && s.memberOf(ctx).Member != ""
}

// driverPrefix begins the name that a placement driver gives itself in its status reports. The driver's address
// follows.
const driverPrefix = "placement driver at "

func (s *Server) ownReport() *pdpb.DiscoverRequest {
	report := client.DescribeProcess(driverPrefix+s.Addr(), s.share, s.flags, s.config.TLS, s.started)
	report.DriverLinks = s.links.report.Load()
	return &pdpb.DiscoverRequest{Process: report, CertificateIssues: client.CertificateIssues(s.config.TLS)}
}

// reportToLeader periodically sends this driver's status to the leading driver, until ctx ends. The status includes
// certificate problems and broken connections to other drivers. Nothing is sent while this driver leads.
func (s *Server) reportToLeader(ctx context.Context) error {
	for tick := time.Tick(followerReportInterval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		conn, _ := s.forward.leader()
		if conn == nil {
			continue
		}
		// Call Discover twice: first to get the leader's cluster ID, and then to send the report with that ID.
		//
		// The ID cannot be cached. Drivers that have lost their data create a new ID, and get the old one back when
		// the data is restored. A report with a stale ID would seem to come from another cluster.
		leader := pdpb.NewDiscoveryClient(conn)
		call, cancel := context.WithTimeout(ctx, followerReportTimeout)
		if resp, err := leader.Discover(call, &pdpb.DiscoverRequest{}); err == nil {
			self := client.Caller{Cluster: ident.ClusterID(resp.Cluster), Member: s.memberName()}
			// An error is ignored, because the next tick sends another report.
			_, _ = leader.Discover(self.Outgoing(call), s.ownReport())
		}
		cancel()
	}
}
