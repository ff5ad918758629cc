package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

func newClean() *cobra.Command {
	var f connectFlags
	var prefix string
	cmd := &cobra.Command{
		Use:   "clean PREFIX",
		Short: "Delete the keys of a run that kept them or was killed",
		Long: `Deletes the keys that miruload run has left under the prefix that it printed.
Give the same cluster, namespace and credentials as to that run.

It refuses any other prefix, and leaves keys whose names no run generates.`,
		Example: "  miruload clean --endpoints localhost:7400 miruload-5f0c91ab/",
		Args: cobra.MatchAll(cobra.ExactArgs(1), f.checkEndpoints, func(_ *cobra.Command, args []string) (err error) {
			prefix, err = load.ParsePrefix(args[0])
			return err
		}),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := f.findServers(); err != nil {
				return err
			}
			connections, err := f.connect(cmd.Context(), 1, target.Options{Prefix: prefix, Callers: 1})
			if err != nil {
				return err
			}
			defer connections[0].Close()
			kv, ok := connections[0].(target.Cleaner)
			if !ok {
				return fmt.Errorf("miruload cannot delete keys of %s: use that system's own client", f.target)
			}
			return f.clean(cmd.Context(), kv, prefix, time.Time{}, cmd.ErrOrStderr())
		},
	}
	f.add(cmd.Flags())
	return cmd
}

// clean deletes the keys of a run. It calls [load.Clean], and tells the user what happens.
func (f *connectFlags) clean(ctx context.Context, kv target.Cleaner, prefix string, settled time.Time, errOut io.Writer) error {
	fmt.Fprintf(errOut, "deleting the keys under %s\n", prefix)
	begin := time.Now()
	if settled.After(begin) {
		fmt.Fprintf(errOut, "some writes got no answer and may still take effect, so this takes at least %v\n", settled.Sub(begin).Round(time.Second))
	}
	done, err := load.Clean(ctx, kv, prefix, settled, deleting(errOut))
	if err != nil {
		return fmt.Errorf("keys remain under %s: %w\nDelete them with: %s", prefix, err, f.cleanCommand(prefix))
	}
	fmt.Fprintf(errOut, "deleted %s in %v\n", plural.Of(done.Deleted, "key"), time.Since(begin).Round(time.Millisecond))
	if done.Foreign > 0 {
		fmt.Fprintf(errOut, "left %s under the prefix that miruload has not written\n", plural.Of(done.Foreign, "key"))
	}
	return nil
}

// deleting returns a callback that shows the number of deleted keys, if "out" is a terminal.
func deleting(out io.Writer) func(int) {
	f := terminal(out)
	return func(deleted int) {
		if f != nil {
			fmt.Fprintf(f, "\r\033[Kdeleted %s\r", plural.Of(deleted, "key"))
		}
	}
}
