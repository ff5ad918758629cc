package pd

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// certificateReports holds the problems that stores and routers have with their TLS certificates. They report these
// problems in their Discover calls.
type certificateReports struct {
	mu sync.Mutex
	// bySender is keyed by the sender's host and name. A router's name comes from its advertised address, which
	// several routers may share, so the name alone is not unique.
	bySender map[string]certificateReport
}

type certificateReport struct {
	at     time.Time
	issues []health.Issue
}

func (r certificateReport) expired() bool { return time.Since(r.at) > certificateReportShown }

// noteCertificates records the certificate issues that the calling process reports, in place of its earlier report.
func (s *Server) noteCertificates(ctx context.Context, issues []*pdpb.Finding) {
	member := client.CallerOf(ctx).Member
	from, ok := peer.FromContext(ctx)
	if !ok || member == "" || !s.config.TLS.AdmitsAsNode(tlsconfig.PeerFrom(ctx)) {
		return
	}
	host, _, _ := net.SplitHostPort(from.Addr.String())
	sender := fmt.Sprintf("%s %.300s", host, member)
	c := &s.certificates
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.bySender, func(key string, r certificateReport) bool { return key == sender || r.expired() })
	if len(issues) == 0 || len(c.bySender) >= maxCertificateReports {
		return
	}
	if c.bySender == nil {
		c.bySender = map[string]certificateReport{}
	}
	c.bySender[sender] = certificateReport{time.Now(), certificateIssues(member, issues)}
}

// findCertificates returns the certificate issues of this driver, and of the processes that report to this driver.
func (s *Server) findCertificates() []health.Issue {
	all := certificateIssues(s.memberName(), client.CertificateIssues(s.config.TLS))
	s.certificates.mu.Lock()
	defer s.certificates.mu.Unlock()
	for _, r := range s.certificates.bySender {
		if !r.expired() {
			all = append(all, r.issues...)
		}
	}
	slices.SortFunc(all, func(a, b health.Issue) int { return strings.Compare(a.What, b.What) })
	return all
}

func certificateIssues(member string, issues []*pdpb.Finding) (all []health.Issue) {
	for _, i := range issues[:min(len(issues), maxIssuesPerReport)] {
		all = append(all, health.Issue{What: fmt.Sprintf("%.300s: %.600s", member, i.What), Todo: fmt.Sprintf("%.300s", i.Todo)})
	}
	return all
}

func (s *Server) memberName() string { return "placement driver " + s.config.Name }
