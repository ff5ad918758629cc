package job

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// warnOfUnknownExcluded warns of each excluded namespace that the cluster does not have. That is not an error,
// because the removal of a namespace must not stop the backups.
func warnOfUnknownExcluded(ctx context.Context, c *admin.Cluster, excluded backup.Excluded, warn func(message string)) {
	if len(excluded) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	listed, err := c.ListNamespaces(ctx)
	if err != nil {
		return // Skip the check silently. The backup reads the namespaces too, and will report the failure.
	}
	for _, name := range excluded {
		if admin.FindNamespace(listed, name) == nil {
			warn(fmt.Sprintf("--exclude-namespace %s: the cluster has no such namespace; see miructl namespace ls", name))
		}
	}
}

// checkExcluded passes a warning to the callback for each namespace that the backup excludes although it is not a
// cache. Leaving out such data is probably a mistake.
func checkExcluded(ctx context.Context, c *admin.Cluster, excluded backup.Excluded, report func(message string)) error {
	if len(excluded) == 0 {
		return nil
	}
	listed, err := c.ListNamespaces(ctx)
	if err != nil {
		return err
	}
	for _, name := range durableAmong(listed, excluded) {
		report(fmt.Sprintf("namespace %s is no cache, but --exclude-namespace leaves its keys out of the backup and of a standby", name))
	}
	return nil
}

// durableAmong returns the excluded namespaces that exist and are not configured as caches. Excluding them is
// probably a mistake.
func durableAmong(listed *pdpb.ListNamespacesResponse, excluded backup.Excluded) []string {
	return slices.DeleteFunc(slices.Clone(excluded), func(name string) bool {
		n := admin.FindNamespace(listed, name).GetNamespace()
		return n == nil || n.Removing || access.Evicts(n.Quota)
	})
}
