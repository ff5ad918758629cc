package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Restore is one run of `miructl backup restore`. Its steps are:
//
//  1. It checks the backup, the namespaces and the users, and asks before it would overwrite anything.
//  2. It applies the settings. They come before the keys, because they affect where keys are placed.
//  3. It writes the keys, or exchanges those of a namespace by a [replacement].
//  4. It creates the missing namespaces. They come after the keys, so that no client can use a half-restored
//     namespace.
//  5. It adds the users. They come last, because their quotas would slow or stop the writing of the keys.
type Restore struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Shortfalls collects the ways in which the restore is incomplete. For example, the backup may have no state for
	// the requested time, or a setting could not be applied.
	Shortfalls *exit.Shortfalls

	From       backup.Location
	Identities backup.Identities
	// At is the time to which a continuous backup is restored. If the backup is not continuous, At must be backup.Latest.
	At time.Time
	// Zone is the time zone of the times in messages.
	Zone *time.Location
	// ShiftExpiries postpones the expiries, so that each key has as much time left as it had at the moment that is
	// restored.
	ShiftExpiries bool
	// FullSpeed keeps the restore from slowing down for the cluster's clients.
	FullSpeed bool

	// Options has the user's choices. Run fills in the callbacks, and the selection of keys to restore.
	Options backup.RestoreOptions
	Scope   Scope
	// Settings says whether the backup's settings are applied. If it is nil, they are applied only when the entire
	// backup is restored into an empty cluster.
	Settings *bool
	// Users makes the restore include the users, roles and quotas. NoKeys makes it leave out the keys.
	Users, NoKeys bool
	// UsersIfNew says that the command line has not chosen, so Run sets Users for a whole restore into a new cluster.
	UsersIfNew bool
	// Replace makes the backup's keys the only ones of Scope.ToNamespace.
	Replace bool
	// IgnoreFreeSpace lets a replacement begin although its keys may not fit on the disks.
	IgnoreFreeSpace bool
	// Confirmed lets the restore overwrite keys and users without asking.
	Confirmed bool

	source   restoreSource
	attached backup.Attachments
	result   Restored
	// withoutUsers is the line of the result if Users is not set.
	withoutUsers backup.Change
}

// Restored says what a restore has done, or what a dry run would do.
type Restored struct {
	Dir    string `json:"dir"`
	DryRun bool   `json:"dry_run"`
	// At is the time to which a continuous backup was restored. It is zero if the backup is not continuous.
	At time.Time `json:"at,omitzero"`
	backup.Restored
	Differences
	// Deleted counts the keys that a replaced namespace had.
	Deleted int64   `json:"deleted,omitempty"`
	Retries int64   `json:"retries"`
	Seconds float64 `json:"seconds"`
	// Changes lists how the backup's settings, users, roles and quotas differ from the cluster's, and whether each
	// difference was applied.
	Changes []backup.Change `json:"changes"`
	// Excluded are the namespaces whose keys the backup lacks.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
}

// HasApplied reports whether the restore has changed a setting, a namespace or a user of the cluster.
func (r Restored) HasApplied() bool { return !r.DryRun && anyApplied(r.Changes) }

// Validate refuses choices that leave nothing to restore.
func (r *Restore) Validate() error {
	if r.Replace && r.Scope.Namespace == "" {
		return errors.New("--replace needs --namespace")
	}
	if r.NoKeys && !r.appliesSettings() && !r.Users {
		return errors.New("--no-keys leaves nothing to restore: add --settings or --users")
	}
	return nil
}

// Run restores the backup. After a failure, the result says what was done until then. After a success, the caller
// shows the result and then calls CheckComplete.
func (r *Restore) Run(ctx context.Context) (Restored, error) {
	defer r.source.close()
	if err := r.prepare(ctx); err != nil {
		return Restored{}, backupError(err)
	}
	begin := time.Now()
	r.result = Restored{
		Dir: r.From.String(), At: r.source.moment(), DryRun: r.Options.DryRun, Changes: []backup.Change{}, Excluded: r.source.excluded,
	}
	err := r.restore(ctx)
	if err == nil {
		r.reportLeftBehind(ctx)
	}
	r.result.Seconds = time.Since(begin).Seconds()
	return r.result, exit.AfterEffect(err, (!r.Options.DryRun && r.result.Written > 0) || r.result.HasApplied())
}

// CheckComplete fails if Run could not restore something, such as a setting or a role. It does not fail if the
// command line allows an incomplete result.
func (r *Restore) CheckComplete() error {
	var lacking []string
	for _, c := range r.result.Changes {
		if c.Outcome == backup.NotApplied || c.Outcome == backup.Unknown {
			lacking = append(lacking, c.What)
		}
	}
	if len(lacking) == 1 {
		r.Shortfalls.Addf("the restore lacks the %s", lacking[0])
	} else if len(lacking) > 1 {
		r.Shortfalls.Addf("the restore lacks the %s and %d more", lacking[0], len(lacking)-1)
	}
	if !r.Options.Merge && r.result.Differing > 0 {
		r.Shortfalls.Addf("clients have written %s of the backup during the restore, which has kept their values", plural.Of(r.result.Differing, "key"))
	}
	if r.Options.DryRun {
		return r.Shortfalls.Err("the restore would be incomplete")
	}
	return r.Shortfalls.Err("the restore has ended, but is incomplete")
}

// prepare opens the backup, checks its namespaces and users against the cluster, and asks for confirmation if
// needed. It changes nothing in the cluster.
func (r *Restore) prepare(ctx context.Context) (err error) {
	if r.attached, err = r.openSource(ctx); err != nil {
		return err
	}
	r.Cluster.DropIgnoredToken(ctx)
	if err := r.planNamespaces(ctx); err != nil {
		return err
	}
	r.noteLacks()
	// Keys that exist must not give way to a copy that may be worse.
	if r.Replace || r.Options.Replaces() {
		if err := r.Shortfalls.Err("nothing was restored"); err != nil {
			return err
		}
	}
	r.chooseUsers(ctx)
	if r.Users {
		if _, err := r.restoreUsers(ctx, false); err != nil {
			return fmt.Errorf("nothing was restored: %w", err)
		}
	}
	replacesKeys := r.Options.Replaces() && !r.NoKeys
	replacesUsers := r.Users && r.Options.Existing == backup.Overwrite && !r.Options.DryRun
	switch {
	case r.Confirmed:
	case replacesKeys && replacesUsers:
		return r.Terminal.Confirm("overwrite existing keys and users")
	case replacesKeys:
		return r.Terminal.Confirm("overwrite existing keys")
	case replacesUsers:
		return r.Terminal.Confirm("overwrite existing users")
	}
	return nil
}

func (r *Restore) restore(ctx context.Context) (err error) {
	r.report(r.Scope.leftOut...)
	switch {
	case r.NoKeys:
		err = backupError(r.restoreSettings(ctx))
	case r.Replace:
		err = r.Cluster.WithKV(ctx, r.replaceKeys)
	default:
		err = r.Cluster.WithKV(ctx, r.restoreKeys)
	}
	if err != nil {
		return err
	}
	r.noteEarlyExpiry(ctx)
	r.planUnrecorded(ctx)
	if err := r.restoreNamespaces(ctx); err != nil {
		return err
	}
	r.restoreRootEvents(ctx)
	if !r.Users {
		r.report(r.withoutUsers)
		return nil
	}
	changes, err := r.restoreUsers(ctx, !r.Options.DryRun)
	if err != nil {
		return fmt.Errorf("%w\nOnly the users are left to restore: use --no-keys --users.", backupError(err))
	}
	r.report(changes...)
	return nil
}

func (r *Restore) restoreKeys(ctx context.Context, kv *client.Client) error {
	r.Options.Checked = r.restoreSettings
	if r.Scope.movesKeys() {
		if err := r.takeCensus(ctx); err != nil {
			return backupError(exit.CauseOfStop(ctx, err))
		}
		r.Options.Checked = func(ctx context.Context) error {
			if err := r.raiseVersions(ctx, kv); err != nil {
				return fmt.Errorf("raise the versions of all shards: %w", err)
			}
			return r.restoreSettings(ctx)
		}
	}
	checked := r.Options.Checked
	r.Options.Checked = func(ctx context.Context) error {
		if err := checked(ctx); err != nil {
			return err
		}
		return r.clearUnfinishedEtcds(ctx, kv)
	}
	err := exit.CauseOfStop(ctx, r.writeKeys(ctx, backup.To(kv)))
	restored := r.result.Restored
	if selected := restored.Written + restored.Existing + restored.Expired + restored.LeftOut; err == nil && selected == 0 {
		err = r.checkNothingSelected()
	}
	if err == nil || restored.Written+restored.Unknown == 0 {
		return backupError(err)
	}
	err = fmt.Errorf("stopped after %s written: %w\n%s", plural.Of(restored.Written, "key"), err, r.howToResume(err))
	return exit.WithUnknown(backupError(err), restored.Unknown)
}

func (r *Restore) writeKeys(ctx context.Context, to backup.Sink) error {
	var p bulk.Progress
	var differing differingKeys
	r.Options.Differs = differing.add
	r.fitToCluster(ctx)
	finish := r.Terminal.ShowBytes(r.source.bytes*r.Options.Passes(), p.Bytes.Load)
	restored, err := backup.Restore(ctx, to, r.source.contents, r.Options, &p)
	finish()
	r.result.Restored, r.result.Retries = restored, p.Retries.Load()
	r.result.Differences = differing.sorted()
	return err
}

func (r *Restore) noteEarlyExpiry(ctx context.Context) {
	if r.result.Expired == 0 {
		return
	}
	if err := compareClock(ctx, r.Cluster); errors.Is(err, errClockAhead) {
		r.Shortfalls.Addf("%s counted as expired, but %v: correct the clock, and restore again with --merge", plural.Of(r.result.Expired, "key"), err)
	}
}

func (r *Restore) howToResume(cause error) string {
	if errors.Is(cause, backup.ErrPruned) {
		return "The written keys are of the pruned time: remove them, or add --merge --existing overwrite."
	}
	// Choose the value of --existing to recommend for the next attempt. Never choose "fail", because the next attempt
	// would then fail on the keys that this one has written.
	resume := backup.Skip
	if r.Options.Replaces() {
		resume = backup.Overwrite
	}
	flags := "--merge --existing " + string(resume)
	if r.Options.StringsOnly {
		flags += " --strings-only"
	}
	// With --merge, that is no longer the default.
	if r.Users {
		flags += " --users"
	}
	// Suggest the exact time. A relative one, such as "10m ago", would select another backup when the command is
	// repeated.
	if at := r.source.moment(); !at.IsZero() {
		flags += " --at " + at.Format(backup.TimeFormat)
	}
	return bulk.ResumeText(cause, flags)
}

func (r *Restore) report(changes ...backup.Change) {
	r.result.Changes = append(r.result.Changes, changes...)
}

// fitToCluster sets the options that decide the restore's pace. Their defaults serve if the cluster does not answer.
func (r *Restore) fitToCluster(ctx context.Context) {
	if _, routers, err := r.Cluster.FindRouters(ctx); err == nil && !r.FullSpeed {
		r.Options.Clients = r.Cluster.ObserveClients(routers, func(note string) { r.Terminal.Notef("%s; --full-speed ignores them", note) })
	}
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	_ = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		cluster, err := pd.ClusterStatus(ctx)
		r.Options.Stores = int(cluster.GetStoresUp())
		return err
	})
}
