package job

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// followPDTimeout bounds each call to the placement driver. It is short, because the incremental backups must go
	// on while no driver answers.
	followPDTimeout = 2 * time.Second
	// followStartTimeout is how long a starting backup process tries to reach the cluster. followStartPause is the
	// pause between two attempts.
	followStartTimeout = 10 * time.Minute
	followStartPause   = 2 * time.Second
	// findRoutersAfter is how long incremental backups may keep failing before the process looks for new routers. The
	// routers that it knows may have been replaced.
	findRoutersAfter = 30 * time.Second
)

// Follow is one run of `miructl backup follow`. Only the goroutine that calls Run uses it.
type Follow struct {
	Cluster *admin.Cluster
	Log     *slog.Logger
	To      backup.Location
	// Options has the user's choices. Run adds the cluster's ID and the callbacks.
	Options backup.FollowOptions

	routers []string
	// reconnect cancels the running call of backup.Follow. Run then looks up the routers again, and starts a new
	// call.
	reconnect context.CancelFunc
	// If backups stall, the process looks for new routers. The field "advanced" is the time from which a stall is
	// measured. It is reset by each new incremental backup, and by each search for routers.
	advanced time.Time
	newest   *backup.Delta
	// The map "failing" keeps warnOnce from repeating a warning while an operation keeps failing. Its keys are the
	// texts of the warnings. An entry is true until the operation succeeds again.
	failing map[string]bool
	// unread is the error from reading the settings, namespaces or users for the last incremental backup, or nil.
	unread error
	// revision says how current the backed-up users and namespaces are. They include all changes up to this revision
	// of the access policy.
	revision uint64
	// checkedNamespaces keeps warnOfDurableExcluded from repeating its warnings with every backup. It holds the
	// cluster's namespaces, as JSON, from the time of the last check. The check runs again only when they have
	// changed.
	checkedNamespaces []byte
	// onStandby says that the cluster was a standby when a placement driver last answered.
	onStandby bool
}

// Run writes the continuous backup until ctx ends, and reports its state to the placement driver.
func (r *Follow) Run(ctx context.Context) error {
	r.failing = map[string]bool{}
	return backupError(r.run(ctx))
}

func (r *Follow) run(ctx context.Context) error {
	if err := backup.CheckWritable(ctx, r.To); err != nil && ctx.Err() == nil {
		return err
	}
	o := r.Options
	o.Attach, o.Report, o.Idle = r.attachments, r.report, r.reportIdle
	o.Namespaces = presentNamespaces(r.Cluster)
	o.AccessRevision = func() uint64 { return r.revision }
	o.ConfirmCluster = func(ctx context.Context) error {
		// Check that the routers still belong to the same cluster. FindRouters fails if they do not.
		_, _, err := r.Cluster.FindRouters(ctx)
		return err
	}
	o.Log = func(message string) { r.Log.Info(message) }
	o.Warn = func(message string) { r.Log.Warn(message) }
	warnOfUnknownExcluded(ctx, r.Cluster, o.Excluded, o.Warn)
	// Retry while the cluster is unreachable, because it may start later than this backup process.
	waiting := fmt.Sprintf("waiting up to %v for the cluster", followStartTimeout)
	for since := time.Now(); ctx.Err() == nil; {
		switch err := r.follow(ctx, o); {
		case err == nil, ctx.Err() != nil:
			since = time.Now()
		case !exit.IsUnreachable(err), time.Since(since) > followStartTimeout:
			return err
		default:
			r.warnOnce(waiting, err)
			select {
			case <-time.After(followStartPause):
			case <-ctx.Done():
			}
		}
	}
	return nil
}

// follow connects to the routers, and writes the backup until ctx ends or the routers' addresses change.
func (r *Follow) follow(ctx context.Context, o backup.FollowOptions) error {
	cluster, routers, err := r.Cluster.FindRouters(ctx)
	if err != nil {
		return err
	}
	o.Clients = r.Cluster.ObserveClients(routers, func(note string) { r.Log.Info("the base is " + note) })
	o.Cluster, r.routers, r.advanced = cluster.String(), routers, time.Now()
	return r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		r.Log.Info("following", "cluster", o.Cluster, "location", r.To.String(), "every", o.Every)
		clear(r.failing)
		ctx, r.reconnect = context.WithCancel(ctx)
		defer r.reconnect()
		return backup.Follow(ctx, followedCluster{kv, r}, r.To, o)
	})
}

// followedCluster makes the cuts of a continuous backup. On a standby they lie between two of the primary's deltas.
type followedCluster struct {
	*client.Client
	job *Follow
}

func (c followedCluster) CreateHeldCut(ctx context.Context) (client.Cut, error) {
	if c.job.onStandby {
		return backup.CutBetweenDeltas(ctx, c.Client, c.Client.CreateHeldCut)
	}
	return c.Client.CreateHeldCut(ctx)
}

func (r *Follow) attachments(ctx context.Context) backup.Attachments {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	var namespacesKnown bool
	r.unread = nil
	// Read the access policy's revision before the users and namespaces. They are then certain to include all changes
	// up to this revision.
	revision, err := r.Cluster.AccessRevision(ctx)
	attached := readAttachments(ctx, r.Cluster, r.Options.Users, func(name string, err error) {
		namespacesKnown = namespacesKnown || (name == backup.NamespacesAttachment && err == nil)
		r.warnOnce("the deltas lack changes to the "+name, err)
		if err != nil {
			r.unread = fmt.Errorf("the deltas lack changes to the %s: %w", name, err)
		}
	})
	if err == nil && r.unread == nil {
		r.revision = revision
	}
	// If the cluster has no namespaces, save an empty document. Saving nothing would mean "unchanged", so the backup
	// would miss the removal of the last namespace.
	if namespacesKnown && attached[backup.NamespacesAttachment] == nil {
		attached[backup.NamespacesAttachment] = []byte("{}")
	}
	if standby, err := isStandby(ctx, r.Cluster); err == nil {
		r.onStandby = standby
	}
	r.warnOfDurableExcluded(ctx, attached[backup.NamespacesAttachment])
	return attached
}

// warnOfDurableExcluded warns if a namespace is excluded from the backup, but is not configured as a cache that
// evicts keys. The data in such a namespace is probably meant to last. The check runs again only when the cluster's
// namespaces have changed.
func (r *Follow) warnOfDurableExcluded(ctx context.Context, namespaces []byte) {
	if namespaces == nil || bytes.Equal(namespaces, r.checkedNamespaces) {
		return
	}
	if checkExcluded(ctx, r.Cluster, r.Options.Excluded, func(message string) { r.Log.Warn(message) }) == nil {
		r.checkedNamespaces = namespaces
	}
}

// warnOnce logs only the first of a series of failures. A nil error ends the series.
func (r *Follow) warnOnce(consequence string, err error) {
	if err != nil && !r.failing[consequence] && !errors.Is(err, context.Canceled) {
		r.Log.Warn(consequence, "error", err)
	}
	r.failing[consequence] = err != nil
}

func (r *Follow) report(ctx context.Context, s backup.Status) {
	status := &pdpb.BackupStatus{Location: ReportedName(r.To.String()), IntervalMs: uint64(r.Options.Every.Milliseconds()), LacksBase: !s.HasBase}
	if s.Err != nil {
		status.Error = fmt.Sprintf("%.1000s", s.Err.Error())
	} else if r.unread != nil && s.HasBase { // Omit this error while there is no full backup. Cluster health would wrongly show it as the cause.
		status.Error = fmt.Sprintf("%.1000s", r.unread.Error())
	}
	if s.Newest != nil {
		status.NewestMs = uint64(s.Newest.Time.UnixMilli())
	}
	if s.Gap.Cause != "" {
		status.BrokenMs, status.BrokenBy = uint64(s.Gap.End.UnixMilli()), fmt.Sprintf("%.1000s", s.Gap.Cause)
	}
	asking, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	r.warnOnce("cluster health does not learn of the deltas", r.Cluster.AskPD(asking, func(ctx context.Context, pd *pdclient.Client) error {
		return pd.Placement().ReportBackupProcess(ctx, r.describe(s), status)
	}))
	r.checkRouters(ctx, s.Newest)
}

// reportIdle tells the placement driver that this process runs, although it has no new incremental backup. It ignores
// a failure, which the report of the next incremental backup would log.
func (r *Follow) reportIdle(ctx context.Context, s backup.Status) {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	_ = r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		return pd.Placement().ReportBackupProcess(ctx, r.describe(s), nil)
	})
}

// describe returns what `miructl cluster check` needs to know about this process.
func (r *Follow) describe(s backup.Status) *pdpb.BackupProcess {
	host, _ := os.Hostname() // Ignore the error. The name is only displayed, so an empty one does no harm.
	return &pdpb.BackupProcess{
		Location: ReportedName(r.To.String()), Name: fmt.Sprintf("%d on %s", os.Getpid(), strings.ToValidUTF8(host, "?")),
		KeyIds: r.Options.Recipients.KeyIDs(), NeedsFormerKey: s.NeedsFormerKey,
		WrittenMs: uint64(max(0, s.Written.UnixMilli())), SavesUsers: r.Options.Users,
	}
}

// checkRouters reconnects if no incremental backup has been written for findRoutersAfter, and the cluster has a
// router that this process does not know.
func (r *Follow) checkRouters(ctx context.Context, newest *backup.Delta) {
	if newest != r.newest {
		r.newest, r.advanced = newest, time.Now()
	}
	if time.Since(r.advanced) < findRoutersAfter {
		return
	}
	r.advanced = time.Now()
	if r.Cluster.HasNewRouter(ctx, r.routers) {
		r.reconnect()
	}
}

// ReportedName normalizes a backup location to an absolute path or an s3:// URL. A backup process uses this name when
// it reports its status to the placement driver.
func ReportedName(location string) string {
	if s3.Names(location) {
		_, rest, _ := strings.Cut(location, "://")
		return "s3://" + strings.TrimSuffix(rest, "/")
	}
	if path, err := filepath.Abs(location); err == nil {
		return path
	}
	return location
}
