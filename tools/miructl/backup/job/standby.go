package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Standby runs one of the commands `standby follow`, `standby promote` and `standby reload`. The package "backup"
// copies the keys. This type adds the steps that involve the placement driver: copying users and namespaces, and
// reporting the lag. Other goroutines may use only the field Progress.
type Standby struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	Log      *slog.Logger
	// Open returns the location of the primary cluster's continuous backup, and the keys that decrypt it. It is
	// called each time the command connects or reconnects to the standby cluster.
	Open     func() (backup.Location, backup.Identities, error)
	Progress bulk.Progress

	from  backup.Location
	clock clockWatch
	// last is the standby's previous status, and "logged" is when a status was last logged. "unreported" is true if
	// the last report to the placement driver has failed.
	last       backup.StandbyStatus
	logged     time.Time
	unreported bool

	routers []string
	// reconnect cancels the standby's current work, so that it starts again with a new list of routers. It may be
	// nil.
	reconnect context.CancelFunc
	// If the standby keeps failing, it looks for new routers. The field "advanced" is the time from which the
	// failures are timed. It is reset by each success, and by each search for routers.
	advanced time.Time
}

// Follow applies the primary's incremental backups to the standby until ctx ends or the cluster is promoted.
func (r *Standby) Follow(ctx context.Context) error {
	err := r.checkDurability(ctx)
	for err == nil && ctx.Err() == nil {
		err = r.run(ctx, func(ctx context.Context, s *backup.Standby) error {
			ctx, r.reconnect = context.WithCancel(ctx)
			defer r.reconnect()
			r.Log.Info("following", "location", r.from.String())
			return s.Follow(ctx)
		})
	}
	if errors.Is(err, backup.ErrPromoted) {
		r.Log.Info("the cluster has been promoted, so there is nothing to follow")
		r.forget(ctx)
		return nil
	}
	if err != nil && r.last.Stopped {
		return awaitsOperator{standbyError(err)}
	}
	return standbyError(err)
}

// checkDurability refuses a cluster in the fast mode. After a power failure such a cluster could lack some
// writes of an incremental backup, and still record that backup as applied.
func (r *Standby) checkDurability(ctx context.Context) error {
	return r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return r.Cluster.Explain(err)
		}
		if !status.Settings.GetDurability().SurvivesPowerFailure() {
			return exit.Negative(errors.New("a standby cannot have the fast mode of durability, in which a power failure could lose changes unnoticed: " +
				"run `miructl cluster durability default`"))
		}
		return nil
	})
}

// run connects to the cluster, and passes a backup.Standby for it to the callback.
func (r *Standby) run(ctx context.Context, fn func(context.Context, *backup.Standby) error) error {
	o := backup.StandbyOptions{Attached: r.copyPolicy, Etcds: r.etcds, Report: r.report, Progress: &r.Progress}
	var err error
	if r.from, o.Identities, err = r.Open(); err != nil {
		return err
	}
	cluster, routers, err := r.Cluster.FindRouters(ctx)
	if err != nil {
		return err
	}
	o.Cluster, r.routers, r.advanced = cluster.String(), routers, time.Now()
	o.CheckClock = func(ctx context.Context) error { return r.clock.check(ctx, r.Cluster) }
	o.Log = func(message string) { r.Log.Warn(message) }
	return r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		return fn(ctx, backup.NewStandby(kv, r.from, o))
	})
}

func (r *Standby) report(ctx context.Context, s backup.StandbyStatus) {
	r.logStatus(s)
	status := &pdpb.BackupStatus{
		Standby: true, Location: ReportedName(r.from.String()), IntervalMs: uint64(s.Interval.Milliseconds()), NewestMs: uint64(max(0, s.Time.UnixMilli())),
		LacksBase: s.Delta == 0 || s.Lacks != nil,
	}
	switch {
	case s.Stopped:
		status.BrokenBy = fmt.Sprintf("%.1000s", s.Err.Error())
	case s.Err != nil, s.Lacks != nil:
		status.Error = fmt.Sprintf("%.1000s", troubleOf(s))
	}
	asking, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	err := r.Cluster.AskPD(asking, func(ctx context.Context, pd *pdclient.Client) error { return pd.Placement().ReportBackup(ctx, status) })
	if err != nil && !r.unreported && ctx.Err() == nil {
		r.Log.Warn("cluster health does not learn of the lag", "error", err)
	}
	r.unreported = err != nil
	r.checkRouters(ctx, s.Err)
}

// troubleOf says why the standby lacks keys or does not advance. It must do one of these.
func troubleOf(s backup.StandbyStatus) error {
	if s.Err == nil || s.Lacks == nil || errors.Is(s.Err, s.Lacks) {
		return cmp.Or(s.Err, s.Lacks)
	}
	return fmt.Errorf("%w; %w", s.Lacks, s.Err)
}

// logStatus logs the standby's status once a minute, and at once when the standby begins to fail or recovers.
func (r *Standby) logStatus(s backup.StandbyStatus) {
	same := (s.Err == nil) == (r.last.Err == nil) && (s.Lacks == nil) == (r.last.Lacks == nil) && (s.Delta == 0) == (r.last.Delta == 0)
	r.last = s
	if s.Stopped || (same && time.Since(r.logged) < time.Minute) {
		return
	}
	r.logged = time.Now()
	switch {
	case s.Err != nil:
		r.Log.Warn("trying again", "error", s.Err)
	case s.Lacks != nil:
		r.Log.Warn("the standby may lack keys", "cause", s.Lacks)
	case s.Reloading:
		r.Log.Info("reloading", "state", s.Time.Format(backup.TimeFormat))
	case s.Delta == 0:
		r.Log.Info("loading the first state")
	default:
		r.Log.Info("applied", "delta", s.Delta, "lag", time.Since(s.Time).Round(time.Millisecond))
	}
}

// checkRouters reconnects if the standby keeps failing and the routers' addresses have changed.
func (r *Standby) checkRouters(ctx context.Context, failure error) {
	if failure != nil && time.Since(r.advanced) < findRoutersAfter {
		return
	}
	r.advanced = time.Now()
	if failure == nil || r.reconnect == nil {
		return
	}
	if r.Cluster.HasNewRouter(ctx, r.routers) {
		r.reconnect()
	}
}

// forget removes the standby's status from the placement driver after a promotion, so that `cluster health` no longer
// shows it.
func (r *Standby) forget(ctx context.Context) {
	err := r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if standby := adminview.ClusterOf(status).Standby; standby != nil {
			return pd.Placement().ForgetBackup(ctx, standby.Location)
		}
		return nil
	})
	// Ignore a refusal. It may mean that another process has already removed the standby's status.
	if err != nil && !pdclient.Refused(err) {
		r.Log.Warn("cluster health still shows a standby: run miructl standby promote again", "error", err)
	}
}
