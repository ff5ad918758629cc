package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/backup"
)

const (
	// modeReportTimeout is the time of several reports of a router.
	modeReportTimeout = 5 * time.Second
	modeReportPoll    = 100 * time.Millisecond
)

var modeNames = map[kvpb.ModeKind]string{
	kvpb.ModeKind_MODE_KIND_READ_WRITE: pdpb.ModeReadWrite,
	kvpb.ModeKind_MODE_KIND_READ_ONLY:  pdpb.ModeReadOnly,
	kvpb.ModeKind_MODE_KIND_STANDBY:    pdpb.ModeStandby,
}

func newMode(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mode [read-only | read-write]",
		Short: "Show whether the cluster accepts writes, or stop or allow them",
		Long: `Show whether the cluster accepts writes, or stop or allow them. The shards store the
mode, so it holds for all routers and after restarts. Keys still expire, and users and
settings can be changed, but no namespace can be removed. cluster health requires
action while the cluster is read-only. The command needs the role admin.

For a switch to a standby, read-only --backup LOCATION then waits until the continuous
backup has all writes and all changes of users and namespaces, and prints the delta
for standby promote.`,
		Args:      cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"read-only", "read-write"},
	}
	s3 := addS3Flags(cmd)
	location := cmd.Flags().String("backup", "", "with read-only, wait until the continuous backup at this `location` has all writes")
	shortfalls := addShortfallFlag(cmd, "the backup may lack changes of users, or leaves out a namespace that is no cache")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		mode := strings.Join(args, "")
		var at backup.Location
		if cmd.Flags().Changed("backup") {
			if mode != "read-only" {
				return misuse{errors.New("--backup needs the argument read-only")}
			}
			if at, err = e.locate(*location, *s3); err != nil {
				return err
			}
		}
		return standbyError(e.withKV(cmd.Context(), func(ctx context.Context, kv *client.Client) (err error) {
			switch {
			case at != nil:
				return e.handOver(ctx, cmd, kv, at, shortfalls)
			case mode == "read-only":
				err = changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_ONLY)
			case mode == "read-write":
				err = changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_WRITE)
			}
			if err != nil {
				return err
			}
			return afterEffect(e.showMode(ctx, cmd, kv), mode != "")
		}))
	}
	return cmd
}

func changeMode(ctx context.Context, kv *client.Client, kind kvpb.ModeKind) error {
	err := backup.ChangeMode(ctx, kv, kind)
	if errors.Is(err, backup.ErrPartlyChanged) {
		return uncertain{fmt.Errorf("%w\nRun the command again.", err)}
	}
	return err
}

// handOver looks at the location first, so that a mistyped one stops no writes.
func (e *env) handOver(ctx context.Context, cmd *cobra.Command, kv *client.Client, at backup.Location, shortfalls *shortfalls) error {
	cluster, _, err := e.findRouters(ctx)
	if err != nil {
		return err
	}
	newest, err := backup.NewestDelta(ctx, at, cluster.String())
	if err != nil {
		return err
	}
	if err := changeMode(ctx, kv, kvpb.ModeKind_MODE_KIND_READ_ONLY); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "the cluster is read-only; waiting for miructl backup follow, whose last delta is %v old\n",
		time.Since(newest.Time).Round(time.Second))
	revision, err := e.accessRevision(ctx)
	if err != nil { // a switch may be the way out of a region that has lost its placement drivers
		shortfalls.addf("the last changes of users and namespaces may be missing: %v", err)
	}
	last, err := backup.AwaitDelta(ctx, kv, at, newest, revision)
	if err != nil {
		return partlyDone{fmt.Errorf("%w\nThe cluster stays read-only: run the command again, or miructl cluster mode read-write.", err)}
	}
	e.awaitReportedMode(ctx, cmd, pdpb.ModeReadOnly)
	if err := e.checkExcluded(ctx, last.Excluded, func(message string) { shortfalls.addf("%s", message) }); err != nil {
		shortfalls.addf("cannot check that the excluded namespaces are caches: %v", err)
	}
	view, except := modeView{Mode: "read-only", Delta: last.Number, Excluded: last.Excluded}, exceptExcluded(last.Excluded)
	err = e.show(cmd, view, func(out io.Writer) {
		fmt.Fprintf(out, "delta %d has all writes%s: run miructl standby promote --delta %[1]d on the standby\n", view.Delta, except)
	})
	return cmp.Or(err, shortfalls.err("the cluster is read-only, and the backup has all keys"+except))
}

// awaitReportedMode waits until a router has told the placement driver of a mode, so that the next command
// meets it there too. The shards enforce the mode in any case.
func (e *env) awaitReportedMode(ctx context.Context, cmd *cobra.Command, mode string) {
	ctx, cancel := context.WithTimeout(ctx, modeReportTimeout)
	defer cancel()
	err := e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		for poll := time.Tick(modeReportPoll); ; <-poll {
			status, err := pd.ClusterStatus(ctx)
			if err != nil || status.Mode == mode || status.Mode == "" {
				return err
			}
		}
	})
	if err != nil {
		warnf(cmd, "cluster health may not show the mode %s yet: run miructl cluster mode when a placement driver runs and all routers are upgraded", mode)
	}
}

type modeView struct {
	// Mode joins several with "and" if the shards differ.
	Mode    string `json:"mode"`
	Primary string `json:"primary,omitempty"`
	// Delta is the last that a standby has applied, or the first with all writes of a read-only cluster.
	Delta uint64    `json:"delta,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	// Reloading says that a standby holds only a part of the state of Time.
	Reloading bool `json:"reloading,omitempty"`
	// Excluded are the namespaces whose keys the backup of a switch leaves out.
	Excluded backup.Excluded `json:"excluded_namespaces,omitempty"`
}

func (e *env) showMode(ctx context.Context, cmd *cobra.Command, kv *client.Client) error {
	m, err := backup.ReadMode(ctx, kv)
	if err != nil {
		return err
	}
	names := viewEach(m.Kinds, func(k kvpb.ModeKind) string { return modeNames[k] })
	if len(names) == 1 {
		e.awaitReportedMode(ctx, cmd, names[0])
	}
	view := modeView{Mode: strings.Join(names, " and "), Primary: m.Primary, Delta: m.Standby.Delta, Time: m.Standby.Time, Reloading: m.Standby.Reloading}
	return e.show(cmd, view, func(out io.Writer) {
		switch {
		case len(names) > 1:
			fmt.Fprintf(out, "the shards are %s: repeat the command that was interrupted\n", view.Mode)
		case view.Reloading:
			fmt.Fprintf(out, "standby of cluster %s, %s\n", view.Primary, halfLoaded(m.Standby))
		case view.Delta > 0:
			fmt.Fprintf(out, "standby of cluster %s, with its state of %s (delta %d)\n", view.Primary, view.Time.Format(backup.TimeFormat), view.Delta)
		case view.Primary != "":
			fmt.Fprintf(out, "standby of cluster %s, without its first state\n", view.Primary)
		default:
			fmt.Fprintln(out, view.Mode)
		}
	})
}
