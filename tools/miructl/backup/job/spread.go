package job

import (
	"context"
	"maps"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// matchingCutter makes the cuts of a full backup, and keeps its attachments up to date with them (G11).
type matchingCutter struct {
	*client.Client
	job      *Create
	attached backup.Attachments
}

func (m matchingCutter) CreateCut(ctx context.Context) (client.Cut, error) {
	return backup.MatchingCut(ctx, m.Client, m.Client.CreateCut, m.attached, presentNamespaces(m.job.Cluster), func() {
		maps.Copy(m.attached, readAttachments(ctx, m.job.Cluster, m.job.Users, func(string, error) {}))
	})
}

// presentNamespaces returns a function that lists none if no placement driver answers, because backups go on without one.
func presentNamespaces(c *admin.Cluster) func(context.Context) []*pdpb.Namespace {
	return func(ctx context.Context) (all []*pdpb.Namespace) {
		ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
		defer cancel()
		listed, _ := c.ListNamespaces(ctx)
		for _, status := range listed.GetNamespaces() {
			all = append(all, status.Namespace)
		}
		return all
	}
}

// policyRevision returns zero if no placement driver tells it.
func (c *Create) policyRevision(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	listed, _ := c.Cluster.ListNamespaces(ctx) // The caller reads the namespaces next, and reports a failure.
	return listed.GetRevision()
}

// checkLayouts notices a namespace that was spread or replaced during a backup without a cut, which may then have missed
// its keys. The backup began at the given revision of the policy.
func (c *Create) checkLayouts(ctx context.Context, attached backup.Attachments, began uint64) {
	saved, err := decodePolicy(attached[backup.NamespacesAttachment])
	if attached.Cut() != nil || err != nil || len(saved.Namespaces) == 0 {
		return
	}
	listed, err := c.Cluster.ListNamespaces(ctx)
	if err != nil {
		c.Terminal.Warnf("cannot check that no namespace was spread or restored during the backup: %v", err)
		return
	}
	for _, n := range saved.Namespaces {
		status := admin.FindNamespace(listed, n.Name)
		switch now := status.GetNamespace(); {
		case now.GetId() != n.Id:
		case now.Spread != n.Spread, access.BeginsRestore(now, n):
			c.noteIncomplete(n.Name, "namespace %s changed its layout or was restored during the backup, which may lack its keys: make another")
		case began != 0 && status.ReplacedUntil > began:
			c.noteIncomplete(n.Name, "namespace %s may have been restored during the backup, which would then lack its keys: make another")
		}
	}
}

// dropSpreading reports nothing, because the namespaces work without these fields.
func dropSpreading(policies []*pdpb.AccessPolicy) []backup.Change {
	for _, p := range policies {
		for _, n := range p.Namespaces {
			n.Spreading, n.SpreadAtMs = nil, 0
		}
	}
	return nil
}
