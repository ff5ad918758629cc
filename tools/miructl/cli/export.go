package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exporter"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func newExport(e *env) *cobra.Command {
	return group("export", "Copy the keys of a namespace into Redis or Valkey", newExportRedis(e))
}

// exportRun is one run of export redis.
type exportRun struct {
	env *env
	cmd *cobra.Command

	namespace, listPath                   string
	dryRun, accept, merge, overwrite, yes bool

	view exportView
}

func newExportRedis(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redis HOST:PORT [--namespace NAME]",
		Short: "Copy all databases of a namespace into a Redis or Valkey server",
		Long: `Copy all databases of a namespace or the root into one server of Redis 7.0 or newer, or
of Valkey: keys of all types with their expiries, and the consumer groups of streams.
"miructl import compare" checks the result.

Stop the namespace's writers first. It is only read, into temporary files in $TMPDIR.
Keys that change after they were read are counted at the end, and not copied again.

Nothing is written if the target cannot hold a key, unless --accept-omissions is given,
or if a database that gets keys has some already, unless --merge or --overwrite is given.
Each key appears whole or not at all, so --merge also resumes an interrupted export.

Exit code 6: there are omissions, the target is not empty, or keys changed meanwhile.`,
		Args: cobra.ExactArgs(1),
	}
	r, server, flags := &exportRun{env: e, cmd: cmd}, addServerFlags(cmd, "target"), cmd.Flags()
	addNamespaceFlag(cmd, &r.namespace, "copy the namespace with this `name` (default the root)")
	flags.BoolVar(&r.dryRun, "dry-run", false, "read the keys and check the target, and write nothing")
	flags.BoolVar(&r.accept, "accept-omissions", false, "export the rest if something cannot be carried")
	flags.StringVar(&r.listPath, "omissions-file", "", "list all that cannot be carried in this new `file`")
	flags.BoolVar(&r.merge, "merge", false, "allow a target that holds keys, and keep those that exist")
	flags.BoolVar(&r.overwrite, "overwrite", false, "allow a target that holds keys, and replace those that exist")
	flags.BoolVar(&r.yes, "yes", false, "do not ask before existing keys are overwritten")
	cmd.MarkFlagsMutuallyExclusive("merge", "overwrite")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		logging.Disable() // the client would log the errors that it also returns
		if !isServerAddress(args[0]) {
			return misuse{errors.New("give the server as HOST:PORT" + addressHint("target"))}
		}
		connection, err := server.connection(e, cmd, args)
		if err != nil {
			return err
		}
		if r.overwrite && !r.yes && !r.dryRun {
			if err := confirm(cmd, "overwrite existing keys"); err != nil {
				return err
			}
		}
		status, err := e.copiedNamespace(cmd.Context(), r.namespace)
		if err != nil {
			return err
		}
		err = e.withKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
			return r.run(ctx, kv, exporter.Source{Cluster: kv, Namespace: access.NamespaceOf(status.Namespace)}, connection)
		})
		if errors.Is(err, exporter.ErrUnreachable) {
			return unreachable{err}
		}
		return err
	}
	return cmd
}

func (r *exportRun) run(ctx context.Context, kv *client.Client, source exporter.Source, connection importer.Connection) error {
	target, err := exporter.Inspect(ctx, connection)
	if err != nil {
		return nothingExported(ctx, err)
	}
	snapshot, err := r.read(ctx, kv, source, target)
	if err != nil {
		return nothingExported(ctx, err)
	}
	defer snapshot.Close()
	if err := r.checkEmpty(ctx, target, snapshot); err != nil {
		return nothingExported(ctx, err)
	}
	if snapshot.Keys == 0 && len(snapshot.Omitted) == 0 {
		warnf(r.cmd, "there is nothing to copy: is --namespace given, and right?")
	}
	r.view.Summary, r.view.DryRun = snapshot.Summary, r.dryRun
	refused := len(snapshot.Omitted) > 0 && !r.accept
	if !refused && !r.dryRun {
		if err := r.copy(ctx, snapshot, target); err != nil {
			showRead(r.cmd.ErrOrStderr(), r.view.Summary)
			return err
		}
	}
	return r.finish(refused)
}

func nothingExported(ctx context.Context, err error) error {
	return fmt.Errorf("nothing was exported: %w", causeOfStop(ctx, err))
}

// read uses a cut if it gets one. The user of a namespace does not, and needs none once the writers have stopped.
func (r *exportRun) read(ctx context.Context, kv *client.Client, source exporter.Source, target *exporter.Target) (snapshot *exporter.Snapshot, err error) {
	step := "reading the keys, without a consistent snapshot"
	if cut, err := kv.CreateCut(ctx); err == nil {
		defer func() { _ = kv.ReleaseCut(context.WithoutCancel(ctx), cut.Token) }() // it also expires by itself
		source.Cut, r.view.Consistent = cut.Token, true
		step = "reading a consistent snapshot of the keys"
	}
	err = withOmissionsFile(r.listPath, func(list io.Writer) error {
		var seen atomic.Int64
		finish := beginCopyStep(r.cmd, step, -1, seen.Load)
		defer finish()
		snapshot, err = exporter.Take(ctx, source, target, list, &seen)
		return err
	})
	return snapshot, err
}

func (r *exportRun) checkEmpty(ctx context.Context, target *exporter.Target, snapshot *exporter.Snapshot) error {
	if r.merge || r.overwrite {
		return nil
	}
	err := target.CheckEmpty(ctx, snapshot)
	if errors.Is(err, exporter.ErrNotEmpty) {
		return negative{fmt.Errorf("%w; --merge keeps existing keys, --overwrite replaces them", err)}
	}
	return err
}

// copy writes the snapshot, and then looks for changes that it lacks.
func (r *exportRun) copy(ctx context.Context, snapshot *exporter.Snapshot, target *exporter.Target) (err error) {
	var written, checked atomic.Int64
	finish := beginCopyStep(r.cmd, "writing "+plural.Of(snapshot.Keys, "key"), snapshot.Keys+snapshot.Elements, written.Load)
	r.view.Outcome, err = target.Write(ctx, snapshot, r.overwrite, &written)
	finish()
	if err != nil {
		flag := "--merge"
		if r.overwrite {
			flag = "--overwrite"
		}
		return fmt.Errorf("stopped after %s: %w\n%s", plural.Of(r.view.Written, "key"), causeOfStop(ctx, err), resumeText(err, flag))
	}
	r.view.Exported = true
	finish = beginCopyStep(r.cmd, "looking for keys that have changed meanwhile", snapshot.Keys, checked.Load)
	r.view.Changed, err = snapshot.Changes(ctx, &checked)
	finish()
	if err != nil {
		return partlyDone{fmt.Errorf("wrote %s, but cannot tell whether any changed meanwhile: %w\nCheck with `miructl import compare`.",
			plural.Of(r.view.Written, "key"), causeOfStop(ctx, err))}
	}
	return nil
}

func (r *exportRun) finish(refused bool) error {
	if err := r.env.show(r.cmd, r.view, r.view.show); err != nil {
		return err
	}
	switch {
	case refused:
		return negative{errors.New("nothing was exported, because not everything can be carried: " +
			"--omissions-file FILE lists it all, and --accept-omissions exports the rest")}
	case r.view.Changed.Count > 0:
		return negative{errors.New("the target lacks the changes that were made during the export: stop the writers, and export into an empty server")}
	}
	return nil
}

type exportView struct {
	importer.Summary
	exporter.Outcome

	Consistent bool             `json:"consistent_snapshot"`
	DryRun     bool             `json:"dry_run"`
	Exported   bool             `json:"exported"`
	Changed    exporter.Changes `json:"changed"`
}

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
