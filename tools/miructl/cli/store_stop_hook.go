package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// minVotersToStop is the smallest number of voters that keeps a majority when one voter stops.
const minVotersToStop = 3

var errStoreEnded = errors.New("the store has ended")

func beforeStop(e *env) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "before-stop [-- FLAGS OF THE STORE]", Short: "Delay a service manager until the store of this machine is ok to stop",
		Long: `Delay a service manager until the store of this machine is ok to stop. The
systemd unit runs this command. It takes the store's address, the placement
drivers and the certificate from the configuration that miruvor-kvnode would
have with the given flags.

A service manager cannot cancel a stop. So the exit code is 0 also if the store
is still needed after --wait, or if the check cannot be made. Scripts should
use ok-to-stop.

While systemd powers the machine off, the wait ends after 5 seconds, because a
cloud cuts the power of a machine that takes too long.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, storeFlags []string) error {
			if wait < 0 {
				return exit.Misuse(fmt.Errorf("--wait %v: choose a positive duration, such as 5m, or 0", wait))
			}
			ctx, cancel := whileStoreRuns(cmd.Context())
			defer cancel()
			ctx, stopWatching := untilPowerOff(ctx, systemdJobs)
			defer stopWatching()
			cmd.SetContext(ctx)
			err := e.awaitOwnStore(cmd, storeFlags, wait)
			switch {
			case err == nil:
				return e.showStatement(cmd, "the store can be stopped now")
			case ctx.Err() != nil:
				return e.showStatement(cmd, "not waiting: "+context.Cause(ctx).Error())
			}
			return e.showStatement(cmd, "the store stops without a grant: "+err.Error())
		},
	}
	c.Flags().DurationVar(&wait, "wait", 5*time.Minute, "wait at most this long, and only while a placement driver answers within --timeout")
	return c
}

// whileStoreRuns returns a context that ends when the store's process exits. It is used when miructl runs as the
// ExecStop command of the store's systemd unit, where MAINPID identifies that process. systemd runs ExecStop even
// after a crash. In that case SERVICE_RESULT is set but MAINPID is not, and the context ends at once.
func whileStoreRuns(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	pid, err := strconv.Atoi(os.Getenv("MAINPID"))
	switch {
	case err == nil:
		go func() {
			awaitExit(ctx, pid)
			cancel(errStoreEnded)
		}()
	case os.Getenv("SERVICE_RESULT") != "":
		cancel(errStoreEnded)
	}
	return ctx, func() { cancel(nil) }
}

// awaitExit returns when the process or the context has ended.
func awaitExit(ctx context.Context, pid int) {
	process, err := os.FindProcess(pid)
	if err != nil {
		return
	}
	for tick := time.Tick(250 * time.Millisecond); !errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone); {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func (e *env) awaitOwnStore(cmd *cobra.Command, storeFlags []string, wait time.Duration) error {
	store, err := readStoreConfig(cmd.Context(), storeFlags)
	if err != nil {
		return fmt.Errorf("read its configuration: %w", err)
	}
	e.Endpoints, e.TLS = store.drivers, store.tls
	cmd.PrintErrf("asking whether the store at %s can stop, for up to %v\n", store.addr, wait)
	return e.awaitStoppable(cmd, wait, func(ctx context.Context, pd *pdclient.Client) error {
		obstacle := e.tryStop(ctx, cmd, pd, store.addr, false)
		if !exit.IsNegative(obstacle) {
			return obstacle
		}
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return e.Explain(err)
		}
		if voters := min(status.ReplicasWanted, status.StoresTotal); voters < minVotersToStop {
			return fmt.Errorf("with %s of each shard, no wait keeps the shards available", plural.Of(voters, "replica"))
		}
		return obstacle
	})
}
