package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
)

const (
	// followPDTimeout bounds each call to the placement driver, without which the deltas go on.
	followPDTimeout = 2 * time.Second
	// followStartTimeout bounds the wait for a cluster that does not answer, and followStartPause separates the attempts.
	followStartTimeout = 10 * time.Minute
	followStartPause   = 2 * time.Second
	// findRoutersAfter is how long deltas fail before the follower asks whether the routers have changed.
	findRoutersAfter = 30 * time.Second
)

// followRun is one run of backup follow. The follower's goroutine calls its methods.
type followRun struct {
	env     *env
	log     *slog.Logger
	to      backup.Location
	options backup.FollowOptions

	routers []string
	// reconnect ends the follower, so that it starts again with other routers.
	reconnect context.CancelFunc
	advanced  time.Time // when it last wrote a delta, or looked for routers
	newest    *backup.Delta
	// failing are the calls to the placement driver that were warned of, and have not succeeded since.
	failing map[string]bool
	// unread is why the last delta lacks changes to the settings, namespaces or users.
	unread error
	// revision is that of the access policy before the last complete reading of the attachments.
	revision uint64
	// checkedNamespaces is the attachment with which the excluded namespaces were last checked.
	checkedNamespaces []byte
}

func newBackupFollow(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "follow LOCATION",
		Short: "Keep a continuous backup, which restores to any time",
		Long: `Write a base, and then at each interval a delta with the keys that have changed, until
it is stopped. Each delta is of one moment: backup restore --at goes to any of them.
It writes new bases, and removes what no time within --keep needs. It also checks
its files, and writes a base as soon as it finds that the present cannot be restored.

Started again with the same location, it goes on where it stopped. A second follower
of a location waits, and takes over when the first has stopped. If changes are lost,
as after a forced recovery or 6 hours without a delta, it begins a new chain.

It exits at once if it cannot write to the location, and waits up to 10 minutes for a
cluster that does not answer yet.

It needs the role admin. cluster health reports a backup whose deltas have stopped,
until backup forget.` + locationHelp,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noPipe),
	}
	r := &followRun{env: e, failing: map[string]bool{}, options: backup.FollowOptions{Every: backup.DefaultEvery, Keep: backup.DefaultKeep}}
	s3, recipients := addS3Flags(cmd), addRecipientFlags(cmd)
	cmd.Flags().Var((*spanFlag)(&r.options.Every), "every", "interval of the deltas")
	cmd.Flags().Var((*spanFlag)(&r.options.Keep), "keep", "how far back a restore can go")
	cmd.Flags().Var((*spanFlag)(&r.options.BaseEvery), "base-every", "interval of the bases (default 1d, or --keep if that is less)")
	rate := cmd.Flags().String("rate", "", "maximum `bytes` of keys and values that a base reads per second, such as 20MiB (default unlimited)")
	cmd.Flags().BoolVar(&r.options.Users, "users", false, "also save users, roles and quotas, with the hashes of passwords and tokens")
	addExcludeFlag(cmd, &r.options.Excluded)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if r.options.Rate, err = parseRate(*rate); err != nil {
			return misuse{err}
		}
		if err := r.options.Validate(); err != nil {
			return misuse{err}
		}
		if r.options.Recipients, err = recipients.read(); err != nil {
			return err
		}
		if r.to, err = e.locate(args[0], *s3); err != nil {
			return err
		}
		r.log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
		return backupError(r.run(cmd.Context()))
	}
	return cmd
}

func (r *followRun) run(ctx context.Context) error {
	if err := backup.CheckWritable(ctx, r.to); err != nil && ctx.Err() == nil {
		return err
	}
	o := r.options
	o.Attach, o.Report, o.Idle = r.attachments, r.report, r.reportIdle
	o.AccessRevision = func() uint64 { return r.revision }
	o.ConfirmCluster = func(ctx context.Context) error {
		_, _, err := r.env.findRouters(ctx) // it refuses those of another cluster
		return err
	}
	o.Log = func(message string) { r.log.Info(message) }
	o.Warn = func(message string) { r.log.Warn(message) }
	r.env.warnOfUnknownExcluded(ctx, o.Excluded, o.Warn)
	// The cluster may start later than this service.
	waiting := fmt.Sprintf("waiting up to %v for the cluster", followStartTimeout)
	for since := time.Now(); ctx.Err() == nil; {
		switch err := r.follow(ctx, o); {
		case err == nil, ctx.Err() != nil:
			since = time.Now()
		case !errors.As(err, new(unreachable)), time.Since(since) > followStartTimeout:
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

// follow connects to the routers, and writes the backup until ctx ends or they have other addresses.
func (r *followRun) follow(ctx context.Context, o backup.FollowOptions) error {
	cluster, routers, err := r.env.findRouters(ctx)
	if err != nil {
		return err
	}
	o.Cluster, r.routers, r.advanced = cluster.String(), routers, time.Now()
	return r.env.withKV(ctx, func(ctx context.Context, kv *client.Client) error {
		r.log.Info("following", "cluster", o.Cluster, "location", r.to.String(), "every", o.Every)
		clear(r.failing)
		ctx, r.reconnect = context.WithCancel(ctx)
		defer r.reconnect()
		return backup.Follow(ctx, kv, r.to, o)
	})
}

func (r *followRun) attachments(ctx context.Context) backup.Attachments {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	var namespacesKnown bool
	r.unread = nil
	revision, err := r.env.accessRevision(ctx) // first, so that the attachments are at least as new
	attached := r.env.readAttachments(ctx, r.options.Users, func(name string, err error) {
		namespacesKnown = namespacesKnown || name == backup.NamespacesAttachment && err == nil
		r.warnOnce("the deltas lack changes to the "+name, err)
		if err != nil {
			r.unread = fmt.Errorf("the deltas lack changes to the %s: %w", name, err)
		}
	})
	if err == nil && r.unread == nil {
		r.revision = revision
	}
	// A missing attachment means no change, so the removal of the last namespace needs an empty one.
	if namespacesKnown && attached[backup.NamespacesAttachment] == nil {
		attached[backup.NamespacesAttachment] = []byte("{}")
	}
	r.warnOfDurableExcluded(ctx, attached[backup.NamespacesAttachment])
	return attached
}

// warnOfDurableExcluded checks the excluded namespaces whenever the namespaces have changed.
func (r *followRun) warnOfDurableExcluded(ctx context.Context, namespaces []byte) {
	if namespaces == nil || bytes.Equal(namespaces, r.checkedNamespaces) {
		return
	}
	if r.env.checkExcluded(ctx, r.options.Excluded, func(message string) { r.log.Warn(message) }) == nil {
		r.checkedNamespaces = namespaces
	}
}

// warnOnce logs only the first of a series of failures. A nil error ends the series.
func (r *followRun) warnOnce(consequence string, err error) {
	if err != nil && !r.failing[consequence] && !errors.Is(err, context.Canceled) {
		r.log.Warn(consequence, "error", err)
	}
	r.failing[consequence] = err != nil
}

func (r *followRun) report(ctx context.Context, s backup.Status) {
	status := &pdpb.BackupStatus{Location: reportedName(r.to.String()), IntervalMs: uint64(r.options.Every.Milliseconds()), LacksBase: !s.HasBase}
	if s.Err != nil {
		status.Error = fmt.Sprintf("%.1000s", s.Err.Error())
	} else if r.unread != nil && s.HasBase { // without a base, health would take it for the cause of that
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
	r.warnOnce("cluster health does not learn of the deltas", r.env.askPD(asking, func(ctx context.Context, pd *pdclient.Client) error {
		return pd.Placement().ReportBackupProcess(ctx, r.describe(s), status)
	}))
	r.checkRouters(ctx, s.Newest)
}

// reportIdle ignores a failure, because placement drivers up to release 0.5 refuse a report without a delta.
func (r *followRun) reportIdle(ctx context.Context, s backup.Status) {
	ctx, cancel := context.WithTimeout(ctx, followPDTimeout)
	defer cancel()
	_ = r.env.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		return pd.Placement().ReportBackupProcess(ctx, r.describe(s), nil)
	})
}

// describe returns what cluster check needs to know about this process.
func (r *followRun) describe(s backup.Status) *pdpb.BackupProcess {
	host, _ := os.Hostname() // the name is only shown
	return &pdpb.BackupProcess{
		Location: reportedName(r.to.String()), Name: fmt.Sprintf("%d on %s", os.Getpid(), strings.ToValidUTF8(host, "?")),
		KeyIds: r.options.Recipients.KeyIDs(), NeedsFormerKey: s.NeedsFormerKey,
		WrittenMs: uint64(max(0, s.Written.UnixMilli())), SavesUsers: r.options.Users,
	}
}

// checkRouters reconnects if the deltas have stopped and the routers have other addresses.
func (r *followRun) checkRouters(ctx context.Context, newest *backup.Delta) {
	if newest != r.newest {
		r.newest, r.advanced = newest, time.Now()
	}
	if time.Since(r.advanced) < findRoutersAfter {
		return
	}
	r.advanced = time.Now()
	_, routers, err := r.env.findRouters(ctx)
	if err == nil && slices.ContainsFunc(routers, func(addr string) bool { return !slices.Contains(r.routers, addr) }) {
		r.reconnect()
	}
}

// reportedName is the name under which the cluster knows a location.
func reportedName(location string) string {
	if s3.Names(location) {
		_, rest, _ := strings.Cut(location, "://")
		return "s3://" + strings.TrimSuffix(rest, "/")
	}
	if path, err := filepath.Abs(location); err == nil {
		return path
	}
	return location
}

func newBackupForget(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "forget LOCATION",
		Short: "End the health issue of a continuous backup that was stopped for good",
		Long:  "End the health issue and the metrics of a continuous backup that was stopped for good. Its files stay.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				name := reportedName(args[0])
				if err := pd.Placement().ForgetBackup(ctx, name); err != nil {
					return e.explain(err)
				}
				return e.showStatement(cmd, "the backup to "+name+" is forgotten until it reports again")
			})
		},
	}
}
