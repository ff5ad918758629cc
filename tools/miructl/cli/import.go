package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

const importHelp = `

Stop the source's writers first. The source is only read, into temporary files in
$TMPDIR. Then the keys are written, and the cluster is compared with what was read.

Nothing is written if something cannot be carried, unless --accept-omissions is
given, or if the target holds keys under --prefix, unless --merge is given.
Use --merge also to resume an interrupted import.

Exit code 6: there are omissions, the cluster is not empty, or keys differ.`

func newImport(e *env) *cobra.Command {
	return group("import", "Copy the keys of Redis or etcd into the cluster", newImportRedis(e), newImportEtcd(e), newImportCompare(e))
}

// importRun is one run of an import, from any source.
type importRun struct {
	env *env
	cmd *cobra.Command

	prefix, listPath                      string
	dryRun, accept, merge, overwrite, yes bool
	show                                  int
	options                               bulk.Options
	// into is the keyspace of the first database that is read. Further ones go into its namespace.
	into keyspace.Keyspace

	view importView
}

func newImportRun(e *env, cmd *cobra.Command) *importRun {
	r, flags := &importRun{env: e, cmd: cmd}, cmd.Flags()
	flags.StringVar(&r.prefix, "prefix", "", "copy only the keys that begin with this `text`")
	flags.BoolVar(&r.dryRun, "dry-run", false, "read and check everything, and write nothing")
	flags.BoolVar(&r.accept, "accept-omissions", false, "import the rest if something cannot be carried")
	flags.StringVar(&r.listPath, "omissions-file", "", "list all that cannot be carried in this new `file`")
	flags.BoolVar(&r.merge, "merge", false, "allow a cluster that holds keys, and keep those that exist")
	flags.BoolVar(&r.overwrite, "overwrite", false, "allow a cluster that holds keys, and replace those that exist")
	flags.BoolVar(&r.yes, "yes", false, "do not ask before existing keys are overwritten")
	flags.IntVar(&r.show, "show", 10, "differences to print")
	flags.IntVar(&r.options.Inflight, "inflight", 256, "maximum concurrent requests to the cluster")
	flags.DurationVar(&r.options.Patience, "patience", time.Minute, "how long to retry one key")
	cmd.MarkFlagsMutuallyExclusive("merge", "overwrite")
	return r
}

func (r *importRun) run(source importer.Source) error {
	defer source.Close()
	if r.prefix == "" && r.cmd.Flags().Changed("prefix") {
		return misuse{errors.New("--prefix is empty: give a value, or leave it out to copy all keys")}
	}
	if r.overwrite && !r.yes && !r.dryRun {
		if err := confirm(r.cmd, "overwrite existing keys"); err != nil {
			return err
		}
	}
	r.options.Timeout = r.env.timeout
	return r.env.withKV(r.cmd.Context(), func(ctx context.Context, kv *client.Client) error {
		target := importer.Target{Cluster: kv, Options: r.options, KeepExisting: r.merge}
		if err := r.checkEmpty(ctx, target, r.into); err != nil {
			return err
		}
		snapshot, err := r.read(ctx, source)
		if err != nil {
			return err
		}
		defer snapshot.Close()
		if err := r.checkTarget(ctx, target, snapshot); err != nil {
			return err
		}
		r.warnIfEmpty(snapshot)
		r.view = importView{Summary: snapshot.Summary, DryRun: r.dryRun}
		refused := len(snapshot.Omitted) > 0 && !r.accept
		if !refused && !r.dryRun {
			if err := r.copy(ctx, snapshot, target); err != nil {
				showRead(r.cmd.ErrOrStderr(), r.view.Summary)
				return err
			}
			r.warnIfChanged(ctx, source)
		}
		return r.finish(refused)
	})
}

// checkTarget makes the checks that depend on what was read.
func (r *importRun) checkTarget(ctx context.Context, target importer.Target, snapshot *importer.Snapshot) error {
	for _, d := range snapshot.Databases {
		if err := r.checkEmpty(ctx, target, r.into.Namespace.Database(d.Database)); err != nil {
			return err
		}
	}
	return target.Check(ctx, snapshot)
}

func (r *importRun) warnIfEmpty(snapshot *importer.Snapshot) {
	switch {
	case snapshot.Keys > 0 || len(snapshot.Omitted) > 0:
	case len(snapshot.Ignored) > 0:
		warnf(r.cmd, "there is nothing to copy, but the databases %v have keys: leave out --db to copy all", snapshot.Ignored)
	default:
		warnf(r.cmd, "there is nothing to copy: the source is empty, or no key has --prefix")
	}
}

func (r *importRun) checkEmpty(ctx context.Context, target importer.Target, in keyspace.Keyspace) error {
	if r.merge || r.overwrite {
		return nil
	}
	key, err := target.FirstKey(ctx, in, r.prefix)
	if err != nil || key == nil {
		return err
	}
	return negative{fmt.Errorf("nothing was imported: the cluster holds keys, such as %s; --merge keeps existing keys, --overwrite replaces them",
		shorten(kvtext.Escape(key)))}
}

func (r *importRun) read(ctx context.Context, source importer.Source) (snapshot *importer.Snapshot, err error) {
	err = withOmissionsFile(r.listPath, func(list io.Writer) error {
		var seen atomic.Int64
		finish := beginCopyStep(r.cmd, "reading the source", -1, seen.Load)
		defer finish()
		snapshot, err = importer.Take(ctx, source, r.prefix, list, &seen)
		return err
	})
	if err != nil {
		err = fmt.Errorf("nothing was imported: %w", causeOfStop(ctx, err))
	}
	if errors.Is(err, importer.ErrUnreachable) {
		err = unreachable{err}
	}
	return snapshot, err
}

// withOmissionsFile gives read a new file, unless the path is empty. It leaves no incomplete list behind.
func withOmissionsFile(path string, read func(list io.Writer) error) error {
	if path == "" {
		return read(io.Discard)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--omissions-file must name a new file: %w", err)
	}
	err = read(file)
	file.Close()
	if err != nil {
		_ = os.Remove(path)
	}
	return err
}

// copy writes and compares.
func (r *importRun) copy(ctx context.Context, snapshot *importer.Snapshot, target importer.Target) error {
	var written, compared importer.Progress
	finish := beginCopyStep(r.cmd, "writing "+plural.Of(snapshot.Keys, "key"), snapshot.Keys+snapshot.Elements, written.Done)
	kept, err := target.Write(ctx, snapshot, &written)
	finish()
	r.view.Written, r.view.Kept, r.view.ExpiredSince = written.Records.Load()-kept, kept, written.Expired.Load()
	if stopped, ok := errors.AsType[*bulk.Stopped](err); ok {
		return r.explainStop(causeOfStop(ctx, err), int64(stopped.Unknown))
	}
	finish = beginCopyStep(r.cmd, "comparing", snapshot.Keys+snapshot.Elements, compared.Done)
	found, err := target.Compare(ctx, snapshot, &compared)
	finish()
	if errors.Is(err, bulk.ErrTooManyDifferences) {
		err = negative{err}
	}
	if err != nil {
		return fmt.Errorf("wrote %s, but the comparison stopped: %w", plural.Of(r.view.Written, "key"), causeOfStop(ctx, err))
	}
	differences := viewDifferences(found, r.show)
	r.view.Compared, r.view.Differences, r.view.Shown = compared.Records.Load(), differences.Differences, differences.Shown
	r.view.Imported = true
	return nil
}

// explainStop offers to resume only if there is something to resume.
func (r *importRun) explainStop(cause error, unknown int64) error {
	if r.view.Written+unknown == 0 {
		return fmt.Errorf("nothing was imported: %w", cause)
	}
	flag := "--merge"
	if r.overwrite {
		flag = "--overwrite"
	}
	return withUnknown(fmt.Errorf("stopped after %s: %w\n%s", plural.Of(r.view.Written, "key"), cause, resumeText(cause, flag)), unknown)
}

// beginCopyStep names a step, and shows its progress in keys and elements until finish is called.
func beginCopyStep(cmd *cobra.Command, step string, items int64, done func() int64) (finish func()) {
	cmd.PrintErrln(step)
	if items == 0 {
		return func() {}
	}
	return draw(cmd.ErrOrStderr(), items, done, append(slices.Clone(inKeys), progressbar.OptionSetItsString("items"))...)
}

func (r *importRun) warnIfChanged(ctx context.Context, source importer.Source) {
	changed, err := source.Changed(ctx)
	if err != nil {
		warnf(r.cmd, "cannot tell whether the source has changed during the import: %v", err)
	}
	if changed {
		warnf(r.cmd, "the source was written to during the import, so changes may be missing, "+
			"and a collection may lack or repeat elements: are its writers stopped?")
	}
	r.view.SourceChanged = changed
}

func (r *importRun) finish(refused bool) error {
	if err := r.env.show(r.cmd, r.view, r.view.show); err != nil {
		return err
	}
	switch {
	case refused:
		return negative{errors.New("nothing was imported, because not everything can be carried: " +
			"--omissions-file FILE lists it all, and --accept-omissions imports the rest")}
	case r.view.Differences > 0:
		return negative{errors.New(plural.Of(r.view.Differences, "difference"))}
	}
	return nil
}
