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
	return backup.MatchingCut(ctx, m.Client, m.Client.CreateCut, m.attached, func() {
		maps.Copy(m.attached, readAttachments(ctx, m.job.Cluster, m.job.Users, func(string, error) {}))
	})
}

// checkLayouts warns if a namespace was spread during a backup without a cut, which may then have missed both copies.
func (c *Create) checkLayouts(ctx context.Context, attached backup.Attachments) {
	saved, err := decodePolicy(attached[backup.NamespacesAttachment])
	if attached.Cut() != nil || err != nil || len(saved.Namespaces) == 0 {
		return
	}
	listed, err := c.Cluster.ListNamespaces(ctx)
	if err != nil {
		c.Terminal.Warnf("cannot check that no namespace was spread during the backup: %v", err)
		return
	}
	for _, n := range saved.Namespaces {
		if now := admin.FindNamespace(listed, n.Name).GetNamespace(); now.GetId() == n.Id && (now.GetSpread() != n.Spread || access.BeginsRestore(now, n)) {
			c.Shortfalls.Addf("namespace %s changed its layout or was restored during the backup, which may lack its keys: make another", n.Name)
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
