package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// excludedTimeout keeps a lost location from delaying the result of a forced promotion.
const excludedTimeout = 5 * time.Second

func addExcludeFlag(cmd *cobra.Command, excluded *backup.Excluded) {
	cmd.Flags().Func("exclude-namespace", "leave out the keys of the namespace with this `name`, such as a cache; may be repeated", func(names string) error {
		for name := range strings.SplitSeq(names, ",") {
			if err := keyspace.CheckName(name); err != nil {
				return err
			}
			*excluded = excluded.With(name)
		}
		return nil
	})
}

// warnOfUnknownExcluded does not fail, because the removal of a namespace must not stop the backups.
func (e *env) warnOfUnknownExcluded(ctx context.Context, excluded backup.Excluded, warn func(message string)) {
	if len(excluded) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	listed, err := e.listNamespaces(ctx)
	if err != nil {
		return // the backup reports that it lacks the namespaces
	}
	for _, name := range excluded {
		if findNamespace(listed, name) == nil {
			warn(fmt.Sprintf("--exclude-namespace %s: the cluster has no such namespace; see miructl namespace ls", name))
		}
	}
}

// showExcluded prints nothing for a backup of all keys.
func showExcluded(out io.Writer, subject string, excluded backup.Excluded) {
	for _, name := range excluded {
		fmt.Fprintf(out, "%s leaves out the keys of namespace %s\n", subject, name)
	}
}

// durableAmong returns the excluded namespaces that exist and are no caches. Their keys are probably needed.
func durableAmong(listed *pdpb.ListNamespacesResponse, excluded backup.Excluded) []string {
	return slices.DeleteFunc(slices.Clone(excluded), func(name string) bool {
		n := findNamespace(listed, name).GetNamespace()
		return n == nil || n.Removing || access.Evicts(n.Quota)
	})
}

// checkExcluded calls report for each excluded namespace that is no cache.
func (e *env) checkExcluded(ctx context.Context, excluded backup.Excluded, report func(message string)) error {
	if len(excluded) == 0 {
		return nil
	}
	listed, err := e.listNamespaces(ctx)
	if err != nil {
		return err
	}
	for _, name := range durableAmong(listed, excluded) {
		report(fmt.Sprintf("namespace %s is no cache, but --exclude-namespace leaves its keys out of the backup and of a standby", name))
	}
	return nil
}

// exceptExcluded continues a sentence about all writes. It is empty for a backup of all keys.
func exceptExcluded(excluded backup.Excluded) string {
	if len(excluded) == 0 {
		return ""
	}
	return ", except those of namespace " + strings.Join(excluded, ", ")
}

// showStandbyResult prints the result of a promotion or a reload, and the namespaces whose keys the cluster lacks.
func (e *env) showStandbyResult(ctx context.Context, cmd *cobra.Command, s *backup.Standby, result string) error {
	ctx, cancel := context.WithTimeout(ctx, excludedTimeout)
	defer cancel()
	excluded, err := s.Excluded(ctx)
	if err != nil {
		warnf(cmd, "cannot tell whether the backup leaves out namespaces: %v", err)
	}
	view := struct {
		statementView
		Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
	}{statementView{Statement: []string{result}}, excluded}
	return e.show(cmd, view, func(out io.Writer) {
		view.show(out)
		showExcluded(out, "the backup", excluded)
	})
}
