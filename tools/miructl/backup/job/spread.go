package job

import (
	"cmp"
	"context"
	"fmt"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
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
	present := func(ctx context.Context) []*pdpb.Namespace {
		listed, err := m.job.Cluster.ListNamespaces(ctx)
		m.job.uncheckedCut = cmp.Or(m.job.uncheckedCut, err)
		return recordsOf(listed)
	}
	return backup.MatchingCut(ctx, m.Client, m.create, m.attached, present, func() { m.job.readAttachments(ctx, m.attached) })
}

func (m matchingCutter) create(ctx context.Context) (client.Cut, error) {
	standby, err := isStandby(ctx, m.job.Cluster)
	m.job.uncheckedCut = err
	if standby {
		return backup.CutBetweenDeltas(ctx, m.Client, m.Client.CreateCut)
	}
	return m.Client.CreateCut(ctx)
}

func isStandby(ctx context.Context, c *admin.Cluster) (standby bool, _ error) {
	err := c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		cluster, err := pd.ClusterStatus(ctx)
		standby = cluster.GetMode() == pdpb.ModeStandby
		return err
	})
	return standby, err
}

// presentNamespaces returns a function that lists none if no placement driver answers, because deltas go on without one.
func presentNamespaces(c *admin.Cluster) func(context.Context) []*pdpb.Namespace {
	return func(ctx context.Context) []*pdpb.Namespace {
		ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
		defer cancel()
		listed, _ := c.ListNamespaces(ctx)
		return recordsOf(listed)
	}
}

func recordsOf(listed *pdpb.ListNamespacesResponse) (all []*pdpb.Namespace) {
	for _, status := range listed.GetNamespaces() {
		all = append(all, status.Namespace)
	}
	return all
}

// policyRevision returns zero for a backup that must have a cut, which needs none.
func (c *Create) policyRevision(ctx context.Context) (uint64, error) {
	if c.Cut == CutRequire {
		return 0, nil
	}
	listed, err := c.Cluster.ListNamespaces(ctx)
	return listed.GetRevision(), err
}

// checkLayouts notices a namespace that was spread or replaced during a backup without a cut, which may then have missed
// its keys. The backup began at the given revision of the policy.
func (c *Create) checkLayouts(ctx context.Context, attached backup.Attachments, began uint64) (lacks []backup.Lack, _ error) {
	saved, err := decodePolicy(attached[backup.NamespacesAttachment])
	if err != nil || len(saved.Namespaces) == 0 {
		return nil, c.unread[backup.NamespacesAttachment]
	}
	listed, err := c.Cluster.ListNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range saved.Namespaces {
		status := admin.FindNamespace(listed, n.Name)
		var format string
		switch now := status.GetNamespace(); {
		case now.GetId() != n.Id:
			continue
		case now.Spread != n.Spread, access.BeginsRestore(now, n):
			format = "namespace %s changed its layout or was restored during the backup, which may lack its keys"
		case began != 0 && status.ReplacedUntil > began:
			format = "namespace %s may have been restored during the backup, which would then lack its keys"
		default:
			continue
		}
		lacks = append(lacks, backup.Lack{Keys: true, Text: fmt.Sprintf(format, n.Name)})
	}
	return lacks, nil
}
