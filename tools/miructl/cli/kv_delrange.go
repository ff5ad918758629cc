package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// rangeDeletion is one run of the command `kv del-range`.
type rangeDeletion struct {
	prefix, start, end string
	all, dryRun, yes   bool
	fullKeys, loose    bool

	keys atomic.Int64 // the number of keys removed so far, or counted in a dry run
}

type deletedView struct {
	DryRun bool  `json:"dry_run,omitempty"`
	Keys   int64 `json:"keys"`
}

func newKVDelRange(e *env) *cobra.Command {
	var d rangeDeletion
	cmd := &cobra.Command{
		Use:   "del-range",
		Short: "Remove the keys with a prefix or between bounds",
		Long: `Remove the keys with a prefix or between bounds, after a confirmation. It needs
the right admin on them. It is not atomic: if it ends early, run it again.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := d.validate(cmd); err != nil {
				return exit.Misuse(err)
			}
			if !d.yes && !d.dryRun {
				if err := confirmRisk(cmd, "This removes "+d.scope(e.Selection)+", and cannot be undone.", "delete"); err != nil {
					return err
				}
			}
			d.fullKeys = e.Selection == nil
			run, verb := d.remove, "removed"
			if d.dryRun {
				run, verb = d.count, "would remove"
			}
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				finish := draw(cmd.ErrOrStderr(), -1, d.keys.Load, inKeys...)
				err := run(ctx, kv)
				finish()
				keys := plural.Of(d.keys.Load(), "key")
				if err != nil {
					return fmt.Errorf("stopped after %s: %w", keys, err)
				}
				return e.show(cmd, deletedView{d.dryRun, d.keys.Load()}, func(out io.Writer) { fmt.Fprintln(out, verb, keys) })
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&d.prefix, "prefix", "", "the keys with this prefix")
	flags.StringVar(&d.start, "start", "", "the first `key` to remove")
	flags.StringVar(&d.end, "end", "", "the first `key` after --start to keep (default none)")
	flags.BoolVar(&d.all, "all", false, "all keys of the cluster, or of the database if --namespace or --database is given")
	flags.BoolVar(&d.dryRun, "dry-run", false, "only count the keys")
	flags.BoolVar(&d.loose, "loose", false, "with --dry-run: outlive failures and take any time, but do not count the keys of one moment")
	flags.BoolVar(&d.yes, "yes", false, "do not ask for confirmation")
	cmd.MarkFlagsMutuallyExclusive("all", "prefix", "start")
	cmd.MarkFlagsMutuallyExclusive("all", "prefix", "end")
	return cmd
}

// validate checks the flags that select the range. It refuses an empty prefix or bound, so that an unset shell
// variable cannot widen the deletion.
func (d *rangeDeletion) validate(cmd *cobra.Command) error {
	switch {
	case !d.all && d.prefix == "" && d.start == "":
		return errors.New("give a --prefix or a --start that is not empty, or --all")
	case cmd.Flags().Changed("end") && d.end <= d.start:
		return fmt.Errorf("--end %q must sort after --start %q", d.end, d.start)
	}
	return nil
}

func (d *rangeDeletion) scope(in *plainkeys.Selection) string {
	switch {
	case in == nil && d.all:
		return "all keys of the cluster"
	case in == nil:
		return d.bounds()
	case in.Namespace == "":
		return fmt.Sprintf("%s in database %d", d.bounds(), in.Database)
	}
	return fmt.Sprintf("%s in database %d of namespace %s", d.bounds(), in.Database, in.Namespace)
}

func (d *rangeDeletion) bounds() string {
	switch {
	case d.all:
		return "all keys"
	case d.prefix != "":
		return fmt.Sprintf("all keys that begin with %q", d.prefix)
	case d.end != "":
		return fmt.Sprintf("all keys from %q to before %q", d.start, d.end)
	}
	return fmt.Sprintf("%q and all keys after it", d.start)
}

func (d *rangeDeletion) remove(ctx context.Context, kv *client.Client) (err error) {
	progress := func(deleted uint64) { d.keys.Store(int64(deleted)) }
	switch {
	case d.all:
		_, err = kv.DeleteFrom(ctx, []byte{0}, progress)
	case d.prefix != "":
		_, err = kv.DeletePrefix(ctx, []byte(d.prefix), progress)
	case d.end != "":
		_, err = kv.DeleteBetween(ctx, []byte(d.start), []byte(d.end), progress)
	default:
		_, err = kv.DeleteFrom(ctx, []byte(d.start), progress)
	}
	return err
}

func (d *rangeDeletion) count(ctx context.Context, kv *client.Client) error {
	for record, err := range kv.Scan(ctx, client.Range{Prefix: []byte(d.prefix), Start: []byte(d.start), End: []byte(d.end), KeysOnly: true, Loose: d.loose}) {
		if err != nil {
			return err
		}
		// The deletion spares the libraries. A plain key may have the same text, but only full keys reach them.
		if !d.fullKeys || !functionkey.Is(record.Key) {
			d.keys.Add(1)
		}
	}
	return nil
}
