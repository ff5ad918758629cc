package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKept(e *env) *cobra.Command {
	return group("kept", "List, save and discard copies that may hold writes which the cluster lacks",
		newKeptLs(e), newKeptBackup(e), newKeptDiscard(e))
}

func newKeptLs(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List the kept copies",
		Long: `List the former replicas and data directories that stores keep, because no proof
exists that the cluster has all their writes. Such a copy never serves, and stays
until it is discarded. Unreadable files of a former Raft log are listed too.

With --data-dir, list what the directory of a stopped store on this machine holds,
such as one that was declared dead. That needs no cluster, and changes nothing.`,
		Args: cobra.NoArgs,
	}
	stopped := addStoppedStoreFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if stopped.given() {
			return stopped.list(e)
		}
		return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
			view, err := listKept(ctx, e, pd)
			if err != nil {
				return err
			}
			return e.show(cmd, view, view.show)
		})
	}
	return cmd
}

func newKeptDiscard(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "discard STORE COPY...",
		Aliases: []string{"rm"},
		Short:   "Delete kept copies for good",
		Long: `Delete copies that a store keeps. The writes that only they hold are then lost,
unless miructl kept backup has saved them.`,
		Args: cobra.MinimumNArgs(2),
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		copies, err := findKept(cmd.Context(), e, args[0], args[1:]...)
		if err != nil {
			return err
		}
		if !*yes {
			keptView{Copies: copies}.show(cmd.ErrOrStderr())
			words := fmt.Sprintf("discard on store %d", copies[0].Store)
			if err := confirmRisk(cmd, "Writes that exist nowhere else are lost for good.", words); err != nil {
				return err
			}
		}
		for i, c := range copies {
			if err := discardKept(e, cmd, c); err != nil {
				return exit.AfterEffect(fmt.Errorf("discard %s: %w", c.Name, err), i > 0)
			}
		}
		return e.show(cmd, map[string][]keptCopyView{"discarded": copies}, func(out io.Writer) {
			for _, c := range copies {
				fmt.Fprintf(out, "store %d has discarded %s\n", c.Store, c.Name)
			}
		})
	}
	return cmd
}

// discardKept discards a kept copy. It waits until the store no longer reports the copy, so that `cluster health` is up
// to date.
func discardKept(e *env, cmd *cobra.Command, c keptCopyView) error {
	discarded := false
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		if !discarded {
			if err := pd.Placement().DiscardKeptCopy(ctx, &pdpb.DiscardKeptCopyRequest{Store: c.Store, Name: c.Name}); err != nil {
				return false, e.Explain(err)
			}
			discarded = true
		}
		view, err := listKept(ctx, e, pd)
		return view.index(c.Store, c.Name) < 0, exit.AfterEffect(err, true)
	})
}

// findKept looks up a store's kept copies by name. findKept fails unless it finds every name in the store's report.
func findKept(ctx context.Context, e *env, store string, names ...string) (found []keptCopyView, err error) {
	id, err := idOf(store, "store")
	if err != nil {
		return nil, err
	}
	var view keptView
	err = e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) (err error) {
		view, err = listKept(ctx, e, pd)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		i := view.index(id, name)
		if i < 0 {
			return nil, exit.Refusal(fmt.Errorf("store %d has reported no kept copy %q: see miructl kept ls", id, name))
		}
		found = append(found, view.Copies[i])
	}
	return found, nil
}

func listKept(ctx context.Context, e *env, pd *pdclient.Client) (keptView, error) {
	view := keptView{Copies: []keptCopyView{}, Unreported: []uint64{}}
	answer, err := pd.ListStores(ctx)
	if err != nil {
		return view, e.Explain(err)
	}
	for _, s := range answer.Stores {
		if s.Store.State == metapb.StoreState_STORE_STATE_REMOVED {
			continue
		}
		if s.Stats == nil {
			view.Unreported = append(view.Unreported, s.Store.Id)
		}
		for _, c := range s.Stats.GetKept() {
			view.Copies = append(view.Copies, newKeptCopyView(s.Store.Id, c))
		}
	}
	return view, nil
}

type keptView struct {
	Copies []keptCopyView `json:"copies"`
	// Unreported lists the stores that have not yet reported their kept copies. If there are such stores, the field
	// Copies may be incomplete.
	Unreported []uint64 `json:"unreported_stores"`
}

type keptCopyView struct {
	Store     uint64    `json:"store"`
	Name      string    `json:"name"`
	Shards    []uint64  `json:"shards"`
	Bytes     uint64    `json:"bytes"`
	Since     time.Time `json:"since,omitzero"`
	Reason    string    `json:"reason"`
	Directory string    `json:"directory,omitempty"`
}

func newKeptCopyView(store uint64, c *pdpb.KeptCopy) keptCopyView {
	view := keptCopyView{Store: store, Name: c.Name, Shards: append([]uint64{}, c.Shards...), Bytes: c.Bytes, Reason: c.Reason, Directory: c.Directory}
	if c.SinceMs != 0 {
		view.Since = time.UnixMilli(c.SinceMs).UTC()
	}
	return view
}

func (v keptView) index(store uint64, name string) int {
	return slices.IndexFunc(v.Copies, func(c keptCopyView) bool { return c.Store == store && c.Name == name })
}

func (v keptView) show(out io.Writer) {
	if len(v.Copies) == 0 {
		fmt.Fprintln(out, "no store reports a kept copy")
	} else {
		grid(out, table.Row{"store", "copy", "shards", "size", "since", "reason"}, viewEach(v.Copies, keptCopyView.row), "size")
	}
	for _, id := range v.Unreported {
		fmt.Fprintf(out, "store %d has not reported, so its copies are unknown\n", id)
	}
}

func (c keptCopyView) row() table.Row {
	shards := "unknown"
	if len(c.Shards) > 0 {
		shards = strings.Join(viewEach(c.Shards, func(id uint64) string { return fmt.Sprint(id) }), ",")
	}
	if c.Directory != "" {
		c.Reason += "; its files are in " + c.Directory
	}
	since := "-"
	if !c.Since.IsZero() {
		since = c.Since.Format(time.RFC3339)
	}
	return table.Row{c.Store, c.Name, shards, bytesText(c.Bytes), since, c.Reason}
}
