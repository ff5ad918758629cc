package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

func addExcludeFlag(cmd *cobra.Command, excluded *backup.Excluded) {
	const usage = "leave out the keys of the namespace with this `name`, such as a cache, but not its functions; may be repeated"
	cmd.Flags().Func("exclude-namespace", usage, func(names string) error {
		for name := range strings.SplitSeq(names, ",") {
			if err := keyspace.CheckName(name); err != nil {
				return err
			}
			*excluded = excluded.With(name)
		}
		return nil
	})
}

// showExcluded prints a line for each namespace whose keys a backup leaves out.
func showExcluded(out io.Writer, subject string, excluded backup.Excluded) {
	for _, name := range excluded {
		fmt.Fprintf(out, "%s leaves out the keys of namespace %s\n", subject, name)
	}
}
