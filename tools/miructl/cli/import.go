package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

const importHelp = `

Stop the source's writers first. The source is only read, into temporary files in
$TMPDIR or /var/tmp. Then the keys are written, and compared with what was read.

Nothing is written if something cannot be carried, unless --accept-omissions is
given, or if the target holds keys under --prefix, unless --merge is given.
Use --merge also to resume an interrupted import.

Exit code 6: there are omissions, the cluster is not empty, or keys differ.
Exit code 7: the source has changed meanwhile.`

func newImport(e *env) *cobra.Command {
	return group("import", "Copy the keys of Redis or etcd into the cluster", newImportRedis(e), newImportEtcd(e), newImportCompare(e))
}

// importRun is one run of an `import` command. It holds the flags that apply to every kind of source.
type importRun struct {
	importer.Import

	env  *env
	cmd  *cobra.Command
	show int
	// shortfalls is what the flag --allow-incomplete sets.
	shortfalls *exit.Shortfalls
}

func newImportRun(e *env, cmd *cobra.Command) *importRun {
	r, flags := &importRun{env: e, cmd: cmd}, cmd.Flags()
	r.Cluster, r.Terminal = &e.Cluster, dialog{cmd}
	flags.StringVar(&r.Prefix, "prefix", "", "copy only the keys that begin with this `text`")
	flags.BoolVar(&r.DryRun, "dry-run", false, "read and check everything, and write nothing")
	flags.BoolVar(&r.AcceptOmissions, "accept-omissions", false, "import the rest if something cannot be carried")
	flags.StringVar(&r.OmissionsFile, "omissions-file", "", "list all that cannot be carried in this new `file`")
	flags.BoolVar(&r.Merge, "merge", false, "allow a cluster that holds keys, and keep those that exist")
	flags.BoolVar(&r.Overwrite, "overwrite", false, "allow a cluster that holds keys, and replace those that exist")
	flags.BoolVar(&r.Confirmed, "yes", false, "do not ask before existing keys are overwritten")
	flags.IntVar(&r.show, "show", 10, "differences to print")
	flags.IntVar(&r.Options.Inflight, "inflight", 256, "maximum concurrent requests to the cluster")
	flags.DurationVar(&r.Options.Patience, "patience", time.Minute, "how long to retry one key")
	r.shortfalls = addShortfallFlag(cmd, "the source changes meanwhile")
	cmd.MarkFlagsMutuallyExclusive("merge", "overwrite")
	return r
}

func (r *importRun) run(source importer.Source) error {
	defer source.Close()
	if r.Prefix == "" && r.cmd.Flags().Changed("prefix") {
		return exit.Misuse(errors.New("--prefix is empty: give a value, or leave it out to copy all keys"))
	}
	r.Shortfalls = *r.shortfalls
	result, err := r.Run(r.cmd.Context(), source)
	if err != nil {
		if result.Began {
			showRead(r.cmd.ErrOrStderr(), result.Summary)
		}
		return err
	}
	view := importView{
		Summary: result.Summary, DryRun: r.DryRun, Imported: result.Imported, SourceChanged: result.SourceChanged,
		Written: result.Written, Kept: result.Kept, ExpiredSince: result.ExpiredSince, Compared: result.Compared,
		Differences: len(result.Differences), Shown: viewDifferences(result.Differences, r.show).Shown,
	}
	if err := r.env.show(r.cmd, view, view.show); err != nil {
		return err
	}
	return result.Check()
}
