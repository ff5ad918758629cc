package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/backup"
	"github.com/miruvor/miruvor/internal/keyspace"
)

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
