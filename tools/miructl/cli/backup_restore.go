package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newBackupRestore(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore LOCATION",
		Short: "Restore a backup into a cluster",
		Long: `Restore a backup into a cluster with any number of shards. The whole backup is
verified before the first write. Keys keep their expiry time; expired keys are skipped.

From the location of backup follow, it restores the last delta that is not after --at,
and prints its time. It needs room in $TMPDIR or /var/tmp for the deltas since their base.

A setting is applied if the cluster has left it at its default and can satisfy it.
A whole restore into a new cluster also adds the users, roles and quotas, and --users adds
them to any cluster. Your own passwords and rights never change.
The output lists what was applied and what was not.

--prefix and --namespace restore a part, and --to-prefix and --to-namespace rename it.
Only the place that it goes to must then be empty.

--namespace with --replace puts a namespace back in place, and also deletes its newer
keys. It keeps users, tokens and quotas, and --spread changes the layout. Clients are
refused until it has finished: if it is interrupted, run it again.

Use --merge if the cluster is not empty, or to resume an interrupted restore. It keeps
the keys that exist, and lists those that differ from the backup.
--existing overwrite replaces values and users, so it asks for confirmation.

Exit code 6: the backup is damaged, the cluster is not empty, or, with --existing
fail, it holds a key or user of the backup.
Exit code 7: something was not applied, or the backup is not whole, is not of one moment,
or has a gap at --at. Such a backup replaces no keys without --allow-incomplete.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := &job.Restore{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	s3, identities := addS3Flags(cmd), addIdentityFlag(cmd)
	at := cmd.Flags().String("at", "latest", "`time` to restore, "+momentExamples)
	cmd.Flags().BoolVar(&r.ShiftExpiries, "shift-expiries", false, "give keys the time to live that they had at --at")
	cmd.Flags().BoolVar(&r.Options.Merge, "merge", false, "allow a cluster that holds keys")
	cmd.Flags().StringVar((*string)(&r.Options.Existing), "existing", string(backup.Skip),
		"how to handle existing keys, users, roles and quotas: skip, overwrite or fail")
	r.Settings = cmd.Flags().Bool("settings", false, "apply the backup's settings (default true, except with --merge, --no-keys or a part of the backup)")
	cmd.Flags().BoolVar(&r.Users, "users", false,
		"restore users, roles and quotas, with their passwords and tokens; needs the role admin (default true for a whole restore into a new cluster)")
	cmd.Flags().BoolVar(&r.NoKeys, "no-keys", false, "restore only what --settings and --users ask for")
	cmd.Flags().BoolVar(&r.Options.StringsOnly, "strings-only", false, "leave out the collections")
	cmd.MarkFlagsMutuallyExclusive("no-keys", "strings-only")
	cmd.Flags().BoolVar(&r.Confirmed, "yes", false, "do not ask before existing keys or users are overwritten")
	cmd.Flags().BoolVar(&r.Options.DryRun, "dry-run", false, "check everything, and write nothing")
	cmd.Flags().DurationVar(&r.Options.Patience, "patience", time.Minute, "how long to retry one batch")
	cmd.Flags().BoolVar(&r.FullSpeed, "full-speed", false, "do not slow down when the cluster's clients are delayed")
	addScopeFlags(cmd, &r.Scope)
	addReplaceFlags(cmd, r)
	r.Shortfalls = addShortfallFlag(cmd, "something is not applied, or the backup is not whole, is not of one moment, or has a gap")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if err := completeRestoreFlags(cmd, r); err != nil {
			return exit.Misuse(err)
		}
		if r.From, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		r.Zone = localZone()
		if r.At, err = parseMoment(*at, time.Now().In(r.Zone)); err != nil {
			return exit.Misuse(fmt.Errorf("--at %.80q: %w", *at, err))
		}
		if r.Identities, err = identities.read(); err != nil {
			return err
		}
		return e.runRestore(cmd, r)
	}
	return cmd
}

func addScopeFlags(cmd *cobra.Command, s *job.Scope) {
	flags := cmd.Flags()
	flags.StringVar(&s.Prefix, "prefix", "", "restore only the keys that begin with this `text`; with a namespace, in each of its databases")
	flags.StringVar(&s.ToPrefix, "to-prefix", "", "replace --prefix in each key by this `text`")
	addNamespaceFlag(cmd, &s.Namespace, "restore only the namespace with this `name`")
	flags.Func("to-namespace", "restore --namespace, or else the root, into the namespace with this `name`, and create it if needed", func(name string) error {
		s.ToNamespace = name
		return keyspace.CheckName(name)
	})
	s.Spread = flags.Bool("spread", false, "the layout of a namespace that is created (default as in the backup) or replaced (default as it is)")
}

func addReplaceFlags(cmd *cobra.Command, r *job.Restore) {
	cmd.Flags().BoolVar(&r.Replace, "replace", false, "delete all keys of the namespace first, after a confirmation; needs the role admin")
	cmd.Flags().BoolVar(&r.IgnoreFreeSpace, "ignore-free-space", false, "with --replace, begin although the keys may not fit on the disks")
	for _, other := range []string{"merge", "existing", "prefix", "to-prefix", "no-keys", "strings-only"} {
		cmd.MarkFlagsMutuallyExclusive("replace", other)
	}
}

// completeRestoreFlags sets the defaults for the flags that were not given, and validates the given flags.
func completeRestoreFlags(cmd *cobra.Command, r *job.Restore) error {
	s, changed := &r.Scope, cmd.Flags().Changed
	if !changed("settings") {
		r.Settings = nil
	}
	r.UsersIfNew = !changed("users")
	if !changed("spread") {
		s.Spread = nil
	}
	if !changed("to-prefix") {
		s.ToPrefix = s.Prefix
	}
	s.ToNamespace = cmp.Or(s.ToNamespace, s.Namespace)
	switch {
	case !slices.Contains([]backup.Existing{backup.Skip, backup.Overwrite, backup.Fail}, r.Options.Existing):
		return fmt.Errorf("--existing %q: choose skip, overwrite or fail", r.Options.Existing)
	case changed("prefix") && s.Prefix == "":
		return errors.New("--prefix is empty: give a value, or leave it out to restore all keys")
	case changed("spread") && s.ToNamespace == "":
		return errors.New("--spread needs --namespace or --to-namespace")
	}
	return r.Validate()
}

func (e *env) runRestore(cmd *cobra.Command, r *job.Restore) error {
	restored, err := r.Run(cmd.Context())
	view := restoredView{restored, r.NoKeys}
	if err != nil {
		if restored.HasApplied() {
			view.showChanges(cmd.ErrOrStderr())
		}
		return err
	}
	if err := e.show(cmd, restored, view.show); err != nil {
		return err
	}
	return r.CheckComplete()
}

type restoredView struct {
	job.Restored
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

// maxDifferingShown bounds how many keys the text output of a restore lists as differing from the backup.
const maxDifferingShown = 20

func (v restoredView) showDiffering(out io.Writer) {
	if v.Differing == 0 {
		return
	}
	fmt.Fprintf(out, "kept, and different in the backup: %s; --existing overwrite replaces them\n", plural.Of(v.Differing, "key"))
	for _, key := range v.DifferingKeys[:min(v.Differing, maxDifferingShown)] {
		fmt.Fprintf(out, "  %s\n", key)
	}
	if more := v.Differing - maxDifferingShown; more > 0 {
		fmt.Fprintf(out, "  and %d more: --dry-run -o json lists up to %d\n", more, job.MaxDifferingListed)
	}
}
