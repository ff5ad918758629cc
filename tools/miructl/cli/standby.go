package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// standbyProgressEvery is how often a standby logs work that takes long.
const standbyProgressEvery = 30 * time.Second

func newStandby(e *env) *cobra.Command {
	return group("standby", "Keep a read-only copy of another cluster, and promote it", newStandbyFollow(e), newStandbyPromote(e), newStandbyReload(e))
}

// standbyRun is one run of standby follow or standby promote. The standby's goroutine calls its methods.
type standbyRun struct {
	env      *env
	cmd      *cobra.Command
	s3       *s3.Options
	identity *identityFlag

	log      *slog.Logger
	from     backup.Location
	progress bulk.Progress
	// last is the previous status, and logged when one was last logged. unreported says that the
	// placement driver has not got it.
	last       backup.StandbyStatus
	logged     time.Time
	unreported bool

	routers []string
	// reconnect, unless nil, ends the standby, so that it starts again with other routers.
	reconnect context.CancelFunc
	advanced  time.Time // when it last had no failure, or looked for routers
}

func newStandbyRun(e *env, cmd *cobra.Command) *standbyRun {
	return &standbyRun{env: e, cmd: cmd, s3: addS3Flags(cmd), identity: addIdentityFlag(cmd)}
}

func newStandbyFollow(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "follow LOCATION",
		Short: "Make a new cluster the standby of a continuous backup, and keep it current",
		Long: `Load the newest state of another cluster's continuous backup, and apply each further
delta, with its namespaces and users. The cluster serves reads and refuses writes.
It must be empty at first, and have raft.log=disk. Your own user stays as it is.

Started again, it goes on where it stopped. If deltas are missing, it reloads from the
newest base. It ends when the cluster is promoted, and with exit code 6 if the primary
may have lost writes or another process takes over.

It needs the role admin. cluster health shows the lag.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := newStandbyRun(e, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := r.checkRaftLog(cmd.Context())
		for err == nil && cmd.Context().Err() == nil {
			err = r.run(cmd, args[0], func(ctx context.Context, s *backup.Standby) error {
				ctx, r.reconnect = context.WithCancel(ctx)
				defer r.reconnect()
				r.log.Info("following", "location", r.from.String())
				return s.Follow(ctx)
			})
		}
		if errors.Is(err, backup.ErrPromoted) {
			r.log.Info("the cluster has been promoted, so there is nothing to follow")
			r.forget(cmd.Context())
			return nil
		}
		if err != nil && r.last.Stopped {
			return awaitsOperator{standbyError(err)}
		}
		return standbyError(err)
	}
	addKeepRunning(cmd)
	return cmd
}

func newStandbyPromote(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote LOCATION",
		Short: "Apply the remaining deltas, and let clients write",
		Long: `Apply the remaining deltas, raise all versions above those of the primary, and let
clients write. It cannot be undone, and ends standby follow. If it is interrupted, run
it again.

It does not stop the primary. If that still runs, first make it read-only with
cluster mode read-only --backup LOCATION, and pass the number that it prints to --delta.
Then no write is lost.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := newStandbyRun(e, cmd)
	var o backup.PromoteOptions
	cmd.Flags().Uint64Var(&o.Delta, "delta", 0, "wait until the delta with this `number` is applied")
	force := cmd.Flags().Bool("force", false, "promote also if the remaining deltas cannot be applied")
	cmd.Flags().BoolVar(&o.HalfLoaded, "allow-incomplete", false, "with --force, promote also if a reload cannot be completed")
	cmd.MarkFlagsMutuallyExclusive("delta", "force")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *force {
			o.Force = func(why error) { warnf(cmd, "promoting as it is, perhaps with a part of one more delta: %v", why) }
		}
		return standbyError(r.run(cmd, args[0], func(ctx context.Context, s *backup.Standby) error {
			if o.Delta > 0 {
				r.log.Info("waiting until the standby has the delta", "delta", o.Delta)
			}
			if err := s.Promote(ctx, o); err != nil {
				return explainPromotion(err, s.Status())
			}
			r.forget(ctx)
			e.awaitReportedMode(ctx, cmd, pdpb.ModeReadWrite)
			at := s.Status()
			if at.Reloading {
				return e.showStandbyResult(ctx, cmd, s, "promoted: the cluster accepts writes, but is "+halfLoaded(at))
			}
			return e.showStandbyResult(ctx, cmd, s, fmt.Sprintf("promoted: the cluster accepts writes, and has those of the primary up to %s (delta %d)",
				at.Time.Format(backup.TimeFormat), at.Delta))
		}))
	}
	return cmd
}

func halfLoaded(at backup.StandbyStatus) string {
	return "half loaded: some keys are of " + at.Time.Format(backup.TimeFormat) + ", and others are older or missing"
}

func explainPromotion(err error, at backup.StandbyStatus) error {
	if at.Reloading && !errors.Is(err, backup.ErrNoStandby) {
		return partlyDone{fmt.Errorf("%w\nThe standby is %s. Run the command again to complete the load; --force --allow-incomplete promotes it as it is.",
			err, halfLoaded(at))}
	}
	if at.Delta == 0 || errors.Is(err, backup.ErrNoStandby) || errors.Is(err, context.Canceled) {
		return err
	}
	return partlyDone{fmt.Errorf("%w\nThe promotion is not complete. Run it again; with --force it accepts the state of %s.",
		err, at.Time.Format(backup.TimeFormat))}
}

func standbyError(err error) error {
	for _, no := range []error{backup.ErrChainEnded, backup.ErrTakenOver, backup.ErrNoStandby, backup.ErrIsStandby} {
		if errors.Is(err, no) {
			return negative{err}
		}
	}
	return backupError(err)
}

// checkRaftLog refuses a cluster that could lose a part of a delta and keep the note of its progress.
func (r *standbyRun) checkRaftLog(ctx context.Context) error {
	return r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return r.env.explain(err)
		}
		if adminview.ClusterOf(status).RaftLog != "disk" {
			return negative{errors.New("a standby needs its Raft log on disk, or a power failure could lose changes unnoticed: " +
				"run `miructl config set raft.log disk`, and restart its stores")}
		}
		return nil
	})
}

// run calls fn with a standby of the cluster.
func (r *standbyRun) run(cmd *cobra.Command, location string, fn func(context.Context, *backup.Standby) error) error {
	o := backup.StandbyOptions{Attached: r.copyPolicy, Report: r.report, Progress: &r.progress}
	var err error
	if o.Identities, err = r.identity.read(); err != nil {
		return err
	}
	if r.from, err = r.env.locate(location, *r.s3); err != nil {
		return err
	}
	cluster, routers, err := r.env.findRouters(cmd.Context())
	if err != nil {
		return err
	}
	o.Cluster, r.routers, r.advanced = cluster.String(), routers, time.Now()
	r.log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	o.Log = func(message string) { r.log.Warn(message) }
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	go logProgress(ctx, r.log, &r.progress)
	return r.env.withKV(ctx, func(ctx context.Context, kv *client.Client) error {
		return fn(ctx, backup.NewStandby(kv, r.from, o))
	})
}

func logProgress(ctx context.Context, log *slog.Logger, p *bulk.Progress) {
	due := time.NewTicker(standbyProgressEvery)
	defer due.Stop()
	for before := p.Bytes.Load(); ; {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
		}
		if now := p.Bytes.Load(); now != before {
			log.Info("working", "rate", perSecond(now-before, standbyProgressEvery.Seconds())+"/s")
			before = now
		}
	}
}

func (r *standbyRun) report(ctx context.Context, s backup.StandbyStatus) {
	r.logStatus(s)
	status := &pdpb.BackupStatus{
		Standby: true, Location: reportedName(r.from.String()), IntervalMs: uint64(s.Interval.Milliseconds()), LacksBase: s.Delta == 0,
		NewestMs: uint64(max(0, s.Time.UnixMilli())),
	}
	switch {
	case s.Stopped:
		status.BrokenBy = fmt.Sprintf("%.1000s", s.Err.Error())
	case s.Err != nil:
		status.Error = fmt.Sprintf("%.1000s", s.Err.Error())
	}
	asking, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	err := r.env.askPD(asking, func(ctx context.Context, pd *pdclient.Client) error { return pd.Placement().ReportBackup(ctx, status) })
	if err != nil && !r.unreported && ctx.Err() == nil {
		r.log.Warn("cluster health does not learn of the lag", "error", err)
	}
	r.unreported = err != nil
	r.checkRouters(ctx, s.Err)
}

// logStatus logs each change between success and failure, and otherwise once a minute.
func (r *standbyRun) logStatus(s backup.StandbyStatus) {
	same := (s.Err == nil) == (r.last.Err == nil) && (s.Delta == 0) == (r.last.Delta == 0)
	r.last = s
	if s.Stopped || same && time.Since(r.logged) < time.Minute {
		return
	}
	r.logged = time.Now()
	switch {
	case s.Err != nil:
		r.log.Warn("trying again", "error", s.Err)
	case s.Reloading:
		r.log.Info("reloading", "state", s.Time.Format(backup.TimeFormat))
	case s.Delta == 0:
		r.log.Info("loading the first state")
	default:
		r.log.Info("applied", "delta", s.Delta, "lag", time.Since(s.Time).Round(time.Millisecond))
	}
}

// checkRouters reconnects if the failures go on and the routers have other addresses.
func (r *standbyRun) checkRouters(ctx context.Context, failure error) {
	if failure != nil && time.Since(r.advanced) < findRoutersAfter {
		return
	}
	r.advanced = time.Now()
	if failure == nil || r.reconnect == nil {
		return
	}
	_, routers, err := r.env.findRouters(ctx)
	if err == nil && slices.ContainsFunc(routers, func(addr string) bool { return !slices.Contains(r.routers, addr) }) {
		r.reconnect()
	}
}

// forget removes the standby from the health of a promoted cluster.
func (r *standbyRun) forget(ctx context.Context) {
	err := r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if standby := adminview.ClusterOf(status).Standby; standby != nil {
			return pd.Placement().ForgetBackup(ctx, standby.Location)
		}
		return nil
	})
	if err != nil && !pdclient.Refused(err) { // another process may have been faster
		r.log.Warn("cluster health still shows a standby: run miructl standby promote again", "error", err)
	}
}
