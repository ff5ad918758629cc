package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// checkReplaceable refuses what can be seen before the backup is read.
func (r *Restore) checkReplaceable() error {
	s := &r.Scope
	switch n := s.present.GetNamespace(); {
	case n == nil:
		return exit.Negative(fmt.Errorf("the cluster has no namespace %s: leave out --replace to create it", s.ToNamespace))
	case n.Removing:
		return exit.Negative(admin.BeingRemoved(n))
	case n.Spreading != nil:
		return exit.Negative(fmt.Errorf("namespace %s is being spread: first finish miructl namespace spread %[1]s, or add --cancel to it", n.Name))
	case slices.Contains(r.source.excluded, s.Namespace):
		return exit.Negative(fmt.Errorf("the backup leaves out the keys of namespace %s: choose another", s.Namespace))
	}
	return nil
}

// replaceKeys checks everything, asks the user, and then runs the [replacement].
func (r *Restore) replaceKeys(ctx context.Context, kv *client.Client) error {
	if err := r.checkReplacement(ctx, kv); err != nil {
		return backupError(exit.CauseOfStop(ctx, err))
	}
	if err := r.restoreSettings(ctx); err != nil {
		return backupError(err)
	}
	change := backup.Change{What: "replacement of namespace " + r.Scope.ToNamespace, Outcome: backup.Applied}
	if r.Options.DryRun {
		r.result.Restored = r.Options.Census.Restored
		r.report(change)
		return nil
	}
	steps := &replacement{
		Claim: admin.Claim{Cluster: r.Cluster, Record: r.Scope.present.Namespace}, terminal: r.Terminal, gates: kv,
		retries: bulk.Options{Patience: r.Options.Patience}, to: r.Options.Selection.To, floor: r.Options.Census.Version,
	}
	if r.mustBeUnchanged() {
		steps.checkClosed = func(ctx context.Context) error { return r.checkUnchanged(ctx, kv) }
		steps.mayBeIncomplete = steps.Record.Restoring != 0
	}
	r.Options.Merge = steps.Record.Etcd // The copy of its former head is there during the load.
	err := steps.run(ctx, func(ctx context.Context, epoch uint64) error { return r.writeKeys(ctx, backup.ThroughGate(kv, epoch)) })
	r.result.Deleted = steps.deleted.Load()
	if err != nil {
		return r.explainUnfinished(exit.CauseOfStop(ctx, err), steps.marked)
	}
	change.Note = plural.Of(r.result.Deleted, "former key") + " deleted; it serves from " + shardsOf(steps.to.Spread)
	r.report(change)
	return nil
}

func (r *Restore) checkReplacement(ctx context.Context, kv *client.Client) error {
	// This fails early if the user is no administrator, or a shard is down.
	if _, err := kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: r.Options.Selection.To.Prefix()}}); err != nil {
		return err
	}
	if err := r.takeCensus(ctx); err != nil {
		return err
	}
	census := r.Options.Census
	if census.Written+census.Expired == 0 {
		if err := r.checkNothingSelected(); err != nil {
			return err
		}
	}
	if r.Scope.present.Namespace.Etcd && !slices.Contains(census.Etcds, r.Scope.Namespace) {
		return exit.Negative(fmt.Errorf("nothing was restored: the backup lacks the head of the etcd in namespace %s; choose another", r.Scope.Namespace))
	}
	if err := compareClock(ctx, r.Cluster); census.Expired > 0 && errors.Is(err, errClockAhead) {
		return exit.Refusal(fmt.Errorf("nothing was restored, because keys would expire early: %w; correct it", err))
	}
	if err := r.checkRoom(ctx); err != nil {
		return err
	}
	r.describeReplacement(ctx)
	if !r.Confirmed && !r.Options.DryRun {
		if err := r.Terminal.Confirm("replace " + r.Scope.ToNamespace); err != nil {
			return err
		}
	}
	// This comparison spares the clients an outage, and serves a dry run. The one that decides follows the closing.
	if r.mustBeUnchanged() && (r.Options.DryRun || !r.Shortfalls.Allowed) {
		return r.checkUnchanged(ctx, kv)
	}
	return nil
}

// takeCensus verifies the backup ahead of the restore, unless that has been done.
func (r *Restore) takeCensus(ctx context.Context) (err error) {
	if r.Options.Census != nil {
		return nil
	}
	var p bulk.Progress
	defer r.Terminal.ShowBytes(r.source.bytes, p.Bytes.Load)()
	// This leaves time for the question, and for reading at 1 MB/s, before checkUnchanged has ended.
	horizon := time.Now().Add(time.Hour + time.Duration(r.source.bytes)*time.Microsecond)
	r.Options.Census, err = backup.TakeCensus(ctx, r.source.contents, r.Options.Selection, horizon, &p)
	return err
}

// checkRoom counts on the space of the present keys, because they are deleted first.
func (r *Restore) checkRoom(ctx context.Context) error {
	if r.IgnoreFreeSpace {
		return nil
	}
	present := r.Scope.present
	return r.Cluster.CheckRoom(ctx,
		admin.Growth{Layout: access.NamespaceOf(present.Namespace), Bytes: -int64(present.Usage.GetStorageBytes())},
		admin.Growth{Layout: r.Options.Selection.To, Bytes: r.Options.Census.Bytes})
}

// mustBeUnchanged reports whether the user only changes the layout. Such a user names no time, and does not mean to undo
// any write. The layout changes only after the comparison, so the repetition of a run that was killed before compares again.
func (r *Restore) mustBeUnchanged() bool {
	n, saved := r.Scope.present.Namespace, r.Scope.saved
	foreign := r.Scope.Namespace != n.Name || (saved != nil && saved.Id != n.Id)
	return !foreign && n.Spread != r.Options.Selection.To.Spread && r.At.Equal(backup.Latest)
}

// checkUnchanged finds the client that was not stopped.
func (r *Restore) checkUnchanged(ctx context.Context, kv *client.Client) error {
	n := r.Scope.present.Namespace
	same, err := r.Options.Census.Matches(ctx, kv, access.NamespaceOf(n).Prefix())
	if err != nil {
		return fmt.Errorf("compare namespace %s with the backup: %w", n.Name, err)
	}
	switch {
	case same:
	case n.Restoring != 0:
		r.Shortfalls.Addf("namespace %s differs from the backup, because of a later write or of the restore that was interrupted, and stays closed", n.Name)
	default:
		r.Shortfalls.Addf("namespace %s has changed since the backup: to keep those writes, stop all its clients and make a new backup", n.Name)
	}
	return r.Shortfalls.Err("nothing was restored")
}

func (r *Restore) describeReplacement(ctx context.Context) {
	n, usage, census := r.Scope.present.Namespace, r.Scope.present.Usage, r.Options.Census
	r.Terminal.Notef("The backup is verified. This deletes all keys of namespace %s, and writes the %s (%s) of %s. Its clients are refused meanwhile.",
		n.Name, plural.Of(census.Written, "key"), humanize.IBytes(uint64(census.Bytes)), r.source.taken.In(r.Zone).Format(backup.TimeFormat))
	if saved := r.Scope.saved; saved.GetName() == n.Name && saved.Id != n.Id {
		r.Terminal.Warnf("the backup's namespace %s is of another cluster, or was removed since", n.Name)
	}
	if rate := usage.GetWritesPerSecond(); rate >= 0.1 && n.Restoring == 0 {
		r.Terminal.Warnf("the namespace was in use just now, with %.1f writes/s", rate)
	}
	keys, bytes := n.Quota.GetKeys(), n.Quota.GetStorageBytes()
	if (keys > 0 && uint64(census.Written) > keys) || (bytes > 0 && uint64(census.Bytes) > bytes) {
		r.Terminal.Warnf("the keys exceed the namespace's quota, so it will refuse writes or evict: see miructl quota set --namespace %s", n.Name)
	}
	from, to := access.NamespaceOf(n), r.Options.Selection.To
	if from == to {
		return
	}
	r.Terminal.Notef("It then serves from %s, and its full keys begin with %s instead of %s: restart its clients.",
		shardsOf(to.Spread), to.Prefix(), from.Prefix())
	policy, err := r.readPolicy(ctx)
	if err != nil {
		r.Terminal.Warnf("cannot look for grants on the former prefix: %v", err)
	}
	for _, grant := range grantsOn(policy, from) {
		r.Terminal.Warnf("%s has the former prefix: grant it again with the new one", grant)
	}
}

func shardsOf(spread bool) string {
	if spread {
		return "all shards"
	}
	return "one shard"
}

func (r *Restore) explainUnfinished(err error, marked bool) error {
	if errors.Is(err, admin.ErrSuperseded) {
		return exit.Negative(err)
	}
	if !marked {
		return err
	}
	again := "Run the command again"
	// A relative time would select another state.
	if at := r.source.moment(); !at.IsZero() {
		again += " with --at " + at.Format(backup.TimeFormat)
	}
	return exit.AfterEffect(fmt.Errorf("%w\nNamespace %s may refuse its clients until a restore has finished. %s.", err, r.Scope.ToNamespace, again), true)
}

// noteHalfRestored keeps a backup from passing for complete, if no restore would use its keys of a namespace.
func (c *Create) noteHalfRestored(attached backup.Attachments) {
	saved, _ := decodePolicy(attached[backup.NamespacesAttachment]) // A file that is missing has no mark.
	for _, n := range saved.GetNamespaces() {
		if n.Restoring != 0 && !n.Removing {
			c.Shortfalls.Addf("the backup lacks the keys and libraries of namespace %s, which is being restored", n.Name)
		}
	}
}

func errHalfRestored(n *pdpb.Namespace) error {
	return fmt.Errorf("a restore was replacing the keys of namespace %s at the time of this backup: choose an earlier or a later one", n.Name)
}
