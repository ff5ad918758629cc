package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/exporter"
)

func newExport(e *env) *cobra.Command {
	return group("export", "Copy the keys of a namespace into Redis, Valkey or etcd", newExportRedis(e), newExportEtcd(e))
}

func newExportRedis(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redis HOST:PORT [--namespace NAME]",
		Short: "Copy all databases of a namespace into a Redis or Valkey server",
		Long: `Copy all databases of a namespace or the root into one server of Redis 7.0 or newer, or
of Valkey: keys of all types with their expiries, the consumer groups of streams, and
libraries of functions. "miructl import compare" checks the result.

Stop the namespace's writers first. It is only read, into files in $TMPDIR or /var/tmp.
Keys that change after they were read are counted at the end, and not copied again.

Nothing is written if the target cannot hold a key, unless --accept-omissions is given,
or if a database that gets keys has some already, or the target has another version of a
library, unless --merge or --overwrite is given.
Each key appears whole or not at all, so --merge also resumes an interrupted export.

Exit code 6: there are omissions, the target is not empty or may keep another version of a
key or library, or keys changed meanwhile.`,
		Args: cobra.ExactArgs(1),
	}
	r, server, flags := &exporter.Export{Cluster: &e.Cluster, Terminal: dialog{cmd}}, addServerFlags(cmd, "target"), cmd.Flags()
	addNamespaceFlag(cmd, &r.Namespace, "copy the namespace with this `name` (default the root)")
	flags.BoolVar(&r.DryRun, "dry-run", false, "read the keys and check the target, and write nothing")
	flags.BoolVar(&r.AcceptOmissions, "accept-omissions", false, "export the rest if something cannot be carried")
	flags.StringVar(&r.OmissionsFile, "omissions-file", "", "list all that cannot be carried in this new `file`")
	flags.BoolVar(&r.Merge, "merge", false, "allow a target that holds keys, and keep those that exist")
	flags.BoolVar(&r.Overwrite, "overwrite", false, "allow a target that holds keys, and replace those that exist")
	flags.BoolVar(&r.Confirmed, "yes", false, "do not ask before existing keys are overwritten")
	cmd.MarkFlagsMutuallyExclusive("merge", "overwrite")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		logging.Disable() // the Redis client would log the errors that it also returns
		if !isServerAddress(args[0]) {
			return exit.Misuse(errors.New("give the server as HOST:PORT" + addressHint("target")))
		}
		connection, err := server.connection(e, cmd, args)
		if err != nil {
			return err
		}
		result, err := r.Run(cmd.Context(), connection)
		if err != nil {
			if result.Began {
				showRead(cmd.ErrOrStderr(), result.Summary)
			}
			return err
		}
		if err := e.show(cmd, result, exportView(result).show); err != nil {
			return err
		}
		return result.Check()
	}
	return cmd
}

type exportView exporter.Result

func (v exportView) show(out io.Writer) {
	showRead(out, v.Summary)
	if v.DryRun {
		fmt.Fprintln(out, "dry run: nothing was written")
	}
	if !v.Exported {
		return
	}
	showWritten(out, v.Written, v.Kept, v.ExpiredSince)
	fmt.Fprintf(out, "%s changed meanwhile", plural.Of(v.Changed.Count, "key"))
	if v.Changed.Count > 0 {
		fmt.Fprintf(out, ", such as %s", strings.Join(v.Changed.Examples, ", "))
	}
	fmt.Fprintln(out)
}
