package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newShardSplit(e *env) *cobra.Command {
	var dry, wait bool
	c := &cobra.Command{
		Use:   "split ID",
		Short: "Replace a shard by two of half its range",
		Long: `Replace a shard by two new shards that have half of its hash range each. The
shard's stores copy it in the background, and then its writes pause briefly.
The new shards start on the same stores; balancing spreads them.

Shards never merge. Until its last step, a split can be cancelled with
"miructl op cancel". Interrupting --wait does not cancel it.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := idOf(args[0], "shard")
			if err != nil {
				return err
			}
			view, err := e.askToSplit(cmd.Context(), &pdpb.SplitShardRequest{Shard: id, DryRun: dry})
			if err != nil {
				return err
			}
			if err := e.show(cmd, view, view.show); err != nil || dry || !wait {
				return err
			}
			return e.awaitSplit(cmd, id, view.Children)
		},
	}
	f := c.Flags()
	f.BoolVar(&dry, "dry-run", false, "only check the split, and show its steps")
	f.BoolVar(&wait, "wait", false, "wait for completion and show progress")
	f.Bool("yes", false, "has no effect: a split needs no confirmation")
	return c
}

func (e *env) askToSplit(ctx context.Context, req *pdpb.SplitShardRequest) (view splitView, err error) {
	err = e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		answer, err := pd.Placement().SplitShard(ctx, req)
		if err != nil {
			return e.Explain(err)
		}
		view = splitView{viewOperator(answer.Operator)}
		view.Statement, view.DryRun = answer.Statement, req.DryRun
		return nil
	})
	return view, err
}

// awaitSplit shows the progress of a split until the split is done or given up. It polls the shard's stored record,
// which survives a failover of the placement driver.
func (e *env) awaitSplit(cmd *cobra.Command, id uint64, children []uint64) error {
	say := sayChanges(cmd.ErrOrStderr())
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.ListShards(ctx, ident.ShardID(id))
		if err != nil {
			return false, e.Explain(err)
		}
		if len(answer.Shards) == 0 {
			// Keep waiting. The list is empty while a new leader of the placement drivers is still loading the
			// shards.
			return false, nil
		}
		shard := answer.Shards[0]
		switch split := shard.GetShard().GetSplit(); {
		case !slices.Equal(split.ChildIDs(), children):
			return true, fmt.Errorf("the split of shard %d was given up, and another has begun: see miructl op history", id)
		case split.GetState() == metapb.SplitState_SPLIT_STATE_VOID:
			return true, fmt.Errorf("the split of shard %d was given up, and the shard goes on as before: %s", id, split.CancelReason)
		case split.GetState() == metapb.SplitState_SPLIT_STATE_DONE:
			say(fmt.Sprintf("done: %s replace shard %d", shardsText(children), id))
			return true, nil
		}
		say(viewShard(shard).splitProgress())
		return false, nil
	})
}

// splitView describes a split that has begun, or that a dry run would begin.
type splitView struct {
	operatorView
}

func (v splitView) show(out io.Writer) {
	for _, s := range v.Statement {
		fmt.Fprintln(out, s)
	}
	if v.DryRun {
		fmt.Fprintf(out, "would be done, shard %d into two:\n", v.Shard)
	} else {
		fmt.Fprintf(out, "operation %d, shard %d into %s:\n", v.Number, v.Shard, shardsText(v.Children))
	}
	v.showSteps(out)
}

// shardsText formats the IDs of the shards that a split creates, as in "shards 4 and 5".
func shardsText(ids []uint64) string {
	var words []string
	for _, id := range ids {
		words = append(words, fmt.Sprint(id))
	}
	return "shards " + strings.Join(words, " and ")
}

// splitProgress describes the current step of the shard's split in one line. It returns "" if the shard has no split.
func (s shardView) splitProgress() string {
	if s.Split == nil {
		return ""
	}
	return operatorView{
		Steps: s.Split.Steps, Step: s.Split.Step, Waits: s.Split.Waits,
		BytesDone: s.Split.BytesDone, BytesTotal: s.Split.BytesTotal, BytesRate: s.Split.BytesRate, LeftMs: s.Split.LeftMs,
	}.stepAndBytesText()
}

// splitCell describes a running split briefly, for a table cell. It returns "" if no split is running.
func (s shardView) splitCell() string {
	if !s.record.GetSplit().Pending() {
		return ""
	}
	return fmt.Sprintf("into %s, %d %%", shardsText(s.Split.Children), 100*s.Split.BytesDone/max(1, s.Split.BytesTotal))
}

// showSplits prints the split that created the shard, and the latest attempt to split the shard.
func (s shardView) showSplits(out io.Writer) {
	switch {
	case s.Parent != 0 && s.Generation == 0:
		fmt.Fprintf(out, "it has never served: it belongs to a split of shard %d that is running or was given up\n", s.Parent)
	case s.Parent != 0:
		fmt.Fprintf(out, "created by a split of shard %d\n", s.Parent)
	}
	switch split := s.record.GetSplit(); {
	case split == nil:
	case split.Ended():
		fmt.Fprintf(out, "it has split into %s, and serves no keys\n", shardsText(s.Split.Children))
	case split.Pending():
		fmt.Fprintf(out, "splitting into %s (operation %d): %s\n", shardsText(s.Split.Children), split.Operation, s.splitProgress())
	default:
		fmt.Fprintf(out, "attempt %d to split it was given up at %s: %s\n", split.Attempt, s.Split.Ended, split.CancelReason)
	}
}

// cancelledSplit returns a warning if req cancels a running split, and otherwise "". The warning says that the split
// may complete anyway. That can happen if the data has already been copied to the new shards.
func cancelledSplit(running []*pdpb.Operator, req *pdpb.CancelOperatorRequest) string {
	for _, op := range running {
		if len(op.Children) > 0 && (op.Number == req.Number || op.Shard == req.Shard) {
			return fmt.Sprintf("the split of shard %d is being cancelled, but may complete first: miructl op history will show which", op.Shard)
		}
	}
	return ""
}
