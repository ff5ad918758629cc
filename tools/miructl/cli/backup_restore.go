package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// restoreRun is one run of backup restore. After all checks it applies the settings, so that the
// keys are placed by them. The users come last, because their quotas would slow or stop the keys.
type restoreRun struct {
	env *env
	cmd *cobra.Command

	options                      backup.RestoreOptions
	settings, users, noKeys, yes bool
	scope                        restoreScope
	shortfalls                   *shortfalls

	from     backup.Location
	source   restoreSource
	attached backup.Attachments
	view     restoredView
}

func newBackupRestore(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore LOCATION",
		Short: "Restore a backup into a cluster",
		Long: `Restore a backup into a cluster with any number of shards. The whole backup is
verified before the first write. Keys keep their expiry time; expired keys are skipped.

From the location of backup follow, it restores the last delta that is not after --at,
and prints its time. It needs room in $TMPDIR for the deltas since their base.

A setting is applied if the cluster has left it at its default and can satisfy it.
--users adds users, roles and quotas, and never changes your own passwords or rights.
The output lists what was applied and what was not.

--prefix and --namespace restore a part, and --to-prefix and --to-namespace rename it.
Only the place that it goes to must then be empty.

Use --merge if the cluster is not empty, or to resume an interrupted restore. It keeps
the keys that exist, and lists those that differ from the backup.
--existing overwrite replaces values and users, so it asks for confirmation.

Exit code 6: the backup is damaged, the cluster is not empty, or, with --existing
fail, it holds a key or user of the backup.
Exit code 7: something was not applied, or the backup has a gap at --at.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r, s3 := &restoreRun{env: e, cmd: cmd}, addS3Flags(cmd)
	r.source.identities = addIdentityFlag(cmd)
	cmd.Flags().StringVar(&r.source.at, "at", "latest", "`time` to restore, "+momentExamples)
	cmd.Flags().BoolVar(&r.source.shiftExpiries, "shift-expiries", false, "give keys the time to live that they had at --at")
	cmd.Flags().BoolVar(&r.options.Merge, "merge", false, "allow a cluster that holds keys")
	cmd.Flags().StringVar((*string)(&r.options.Existing), "existing", string(backup.Skip), "how to handle existing keys, users, roles and quotas: skip, overwrite or fail")
	cmd.Flags().BoolVar(&r.settings, "settings", false, "apply the backup's settings (default true, except with --merge, --no-keys or a part of the backup)")
	cmd.Flags().BoolVar(&r.users, "users", false, "restore users, roles and quotas, with their passwords and tokens; needs the role admin")
	cmd.Flags().BoolVar(&r.noKeys, "no-keys", false, "restore only what --settings and --users ask for")
	cmd.Flags().BoolVar(&r.options.StringsOnly, "strings-only", false, "leave out the collections, which a cluster below feature level 7 cannot hold")
	cmd.MarkFlagsMutuallyExclusive("no-keys", "strings-only")
	cmd.Flags().BoolVar(&r.yes, "yes", false, "do not ask before existing keys or users are overwritten")
	cmd.Flags().BoolVar(&r.options.DryRun, "dry-run", false, "check everything, and write nothing")
	cmd.Flags().DurationVar(&r.options.Patience, "patience", time.Minute, "how long to retry one batch")
	r.scope.addFlags(cmd)
	r.shortfalls = addShortfallFlag(cmd, "something is not applied, or only a state from before a gap can be restored")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if err := r.completeFlags(); err != nil {
			return misuse{err}
		}
		if r.from, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		return r.run(cmd.Context())
	}
	return cmd
}

func (r *restoreRun) completeFlags() error {
	switch r.options.Existing {
	case backup.Skip, backup.Overwrite, backup.Fail:
	default:
		return fmt.Errorf("--existing %q: choose skip, overwrite or fail", r.options.Existing)
	}
	if err := r.scope.check(r.cmd); err != nil {
		return err
	}
	if !r.cmd.Flags().Changed("settings") {
		r.settings = !r.options.Merge && !r.noKeys && !r.scope.partial() // a cluster in use keeps its settings
	}
	if r.noKeys && !r.settings && !r.users {
		return errors.New("--no-keys leaves nothing to restore: add --settings or --users")
	}
	return nil
}

func (r *restoreRun) run(ctx context.Context) error {
	defer r.source.close()
	if err := r.prepare(ctx); err != nil {
		return backupError(err)
	}
	begin := time.Now()
	r.view = restoredView{Dir: r.from.String(), At: r.source.moment(), DryRun: r.options.DryRun, Changes: []backup.Change{}, noKeys: r.noKeys}
	r.view.Excluded = r.source.excluded
	err := r.restore(ctx)
	r.view.Seconds = time.Since(begin).Seconds()
	if err != nil {
		if anyApplied(r.view.Changes) && !r.options.DryRun {
			r.view.showChanges(r.cmd.ErrOrStderr())
		}
		return afterEffect(err, !r.options.DryRun && (r.view.Written > 0 || anyApplied(r.view.Changes)))
	}
	if err := r.env.show(r.cmd, r.view, r.view.show); err != nil {
		return err
	}
	return r.checkComplete()
}

func (r *restoreRun) checkComplete() error {
	var lacking []string
	for _, c := range r.view.Changes {
		if c.Outcome == backup.NotApplied || c.Outcome == backup.Unknown {
			lacking = append(lacking, c.What)
		}
	}
	if len(lacking) == 1 {
		r.shortfalls.addf("the restore lacks the %s", lacking[0])
	} else if len(lacking) > 1 {
		r.shortfalls.addf("the restore lacks the %s and %d more", lacking[0], len(lacking)-1)
	}
	if r.options.DryRun {
		return r.shortfalls.err("not everything would be applied")
	}
	return r.shortfalls.err("not everything was applied")
}

// prepare reads what describes the backup, and asks for confirmation.
func (r *restoreRun) prepare(ctx context.Context) (err error) {
	if r.attached, err = r.source.open(ctx, r); err != nil {
		return err
	}
	if err := r.planNamespaces(ctx); err != nil {
		return err
	}
	if r.users {
		if _, err := r.restoreUsers(ctx, false); err != nil {
			return fmt.Errorf("nothing was restored: %w", err)
		}
	}
	replacesKeys := r.options.Replaces() && !r.noKeys
	replacesUsers := r.users && r.options.Existing == backup.Overwrite && !r.options.DryRun
	switch {
	case r.yes:
	case replacesKeys && replacesUsers:
		return confirm(r.cmd, "overwrite existing keys and users")
	case replacesKeys:
		return confirm(r.cmd, "overwrite existing keys")
	case replacesUsers:
		return confirm(r.cmd, "overwrite existing users")
	}
	return nil
}

func (r *restoreRun) restore(ctx context.Context) (err error) {
	if r.noKeys {
		err = backupError(r.restoreSettings(ctx))
	} else {
		r.options.Checked = r.restoreSettings
		err = r.env.withKV(ctx, r.restoreKeys)
	}
	if err != nil {
		return err
	}
	r.planUnrecorded(ctx)
	if err := r.restoreNamespaces(ctx); err != nil {
		return err
	}
	r.restoreRootEvents(ctx)
	if !r.users {
		r.reportUsersLeftOut()
		return nil
	}
	changes, err := r.restoreUsers(ctx, !r.options.DryRun)
	if err != nil {
		return fmt.Errorf("%w\nOnly the users are left to restore: use --no-keys --users.", backupError(err))
	}
	r.report(changes...)
	return nil
}

func (r *restoreRun) restoreKeys(ctx context.Context, kv *client.Client) error {
	var p bulk.Progress
	var differing differingKeys
	r.options.Differs = differing.add
	finish := draw(r.cmd.ErrOrStderr(), r.source.bytes*r.options.Passes(), p.Bytes.Load)
	restored, err := backup.Restore(ctx, backup.To(kv), r.source.contents, r.options, &p)
	finish()
	r.view.Restored, r.view.Retries = restored, p.Retries.Load()
	r.view.differingView = differing.sorted()
	err = causeOfStop(ctx, err)
	if selected := restored.Written + restored.Existing + restored.Expired + restored.LeftOut; err == nil && selected == 0 {
		err = r.checkNothingSelected()
	}
	if err == nil || restored.Written+restored.Unknown == 0 {
		return backupError(err)
	}
	err = fmt.Errorf("stopped after %s written: %w\n%s", plural.Of(restored.Written, "key"), err, r.howToResume(err))
	return withUnknown(backupError(err), restored.Unknown)
}

func (r *restoreRun) howToResume(cause error) string {
	if errors.Is(cause, backup.ErrPruned) {
		return "The written keys are of the pruned time: remove them, or add --merge --existing overwrite."
	}
	resume := backup.Skip // Fail would meet the keys of this run
	if r.options.Existing == backup.Overwrite {
		resume = backup.Overwrite
	}
	flags := "--merge --existing " + string(resume)
	if r.options.StringsOnly {
		flags += " --strings-only"
	}
	if at := r.source.moment(); !at.IsZero() { // a relative time would move
		flags += " --at " + at.Format(backup.TimeFormat)
	}
	return resumeText(cause, flags)
}

func (r *restoreRun) report(changes ...backup.Change) {
	r.view.Changes = append(r.view.Changes, changes...)
}

type restoredView struct {
	Dir    string `json:"dir"`
	DryRun bool   `json:"dry_run"`
	// At is the moment that a continuous backup has reached.
	At time.Time `json:"at,omitzero"`
	backup.Restored
	differingView
	Retries int64   `json:"retries"`
	Seconds float64 `json:"seconds"`
	// Changes are the differences in settings, users, roles and quotas.
	Changes []backup.Change `json:"changes"`
	// Excluded are the namespaces whose keys the backup lacks.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`

	noKeys bool
}

func (v restoredView) show(out io.Writer) {
	if !v.At.IsZero() {
		v.Dir += " at " + v.At.Format(backup.TimeFormat)
	}
	if v.noKeys {
		fmt.Fprintf(out, "%s: keys left out", v.Dir)
	} else {
		written := "written"
		if v.DryRun {
			written = "would be written"
		}
		fmt.Fprintf(out, "%s: %s %s, %d that the cluster held, %d expired; %.1f s", v.Dir, plural.Of(v.Written, "key"), written, v.Existing, v.Expired, v.Seconds)
	}
	fmt.Fprintln(out, retriesText(v.Retries))
	if v.LeftOut > 0 {
		fmt.Fprintf(out, "left out: %s\n", plural.Of(v.LeftOut, "collection"))
	}
	if v.NotSelected > 0 {
		fmt.Fprintf(out, "not selected: %s\n", plural.Of(v.NotSelected, "key"))
	}
	showExcluded(out, "the backup", v.Excluded)
	v.showDiffering(out)
	v.showChanges(out)
}

func (v restoredView) showChanges(out io.Writer) {
	for _, c := range v.Changes {
		line := fmt.Sprintf("%s: %s", c.Outcome, c.What)
		if v.DryRun && c.Outcome == backup.Applied {
			line = "would be " + line
		}
		if c.Note != "" {
			line += ": " + c.Note
		}
		fmt.Fprintln(out, escapeControls(line))
	}
}
