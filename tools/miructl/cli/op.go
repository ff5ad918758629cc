package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// historyShown is the default number of finished operations to list.
const historyShown = 100

func newOp(e *env) *cobra.Command {
	var history uint32
	ls := &cobra.Command{
		Use: "ls", Short: "List running operations, requested moves and drains", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return e.showOperators(cmd, 0) },
	}
	past := &cobra.Command{
		Use: "history", Short: "List finished operations, newest first", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return e.showOperators(cmd, history) },
	}
	past.Flags().Uint32Var(&history, "limit", historyShown, "maximum number of operations to show")
	return group("op", "Inspect and cancel operations on shards", ls, past, cancelOp(e), watchOps(e))
}

func (e *env) showOperators(cmd *cobra.Command, history uint32) error {
	return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		answer, err := pd.Placement().ListOperators(ctx, history)
		if err != nil {
			return e.Explain(err)
		}
		view := viewOperators(answer)
		if history > 0 {
			return e.show(cmd, view.History, func(out io.Writer) { printHistory(out, view.History) })
		}
		return e.show(cmd, view, view.show)
	})
}

func cancelOp(e *env) *cobra.Command {
	var shard uint64
	c := &cobra.Command{
		Use: "cancel (NUMBER | --shard ID)", Short: "Cancel an operation; partial changes are completed or rolled back",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req := &pdpb.CancelOperatorRequest{Shard: shard}
			if (len(args) == 1) == (shard != 0) {
				return exit.Misuse(fmt.Errorf("name an operation by its number (miructl op ls), or --shard"))
			}
			if len(args) == 1 {
				if req.Number, err = idOf(args[0], "op"); err != nil {
					return err
				}
			}
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				if err := pd.Placement().CancelOperator(ctx, req); err != nil {
					return e.Explain(err)
				}
				after, err := pd.Placement().ListOperators(ctx, 0)
				if err != nil {
					return e.Explain(err)
				}
				if racing := cancelledSplit(after.Running, req); racing != "" {
					return e.showStatement(cmd, racing)
				}
				if shard != 0 {
					return e.showStatement(cmd, fmt.Sprintf("the change of shard %d is cancelled", shard))
				}
				return e.showStatement(cmd, fmt.Sprintf("operation %d is cancelled", req.Number))
			})
		},
	}
	c.Flags().Uint64Var(&shard, "shard", 0, "cancel the running or requested change of this shard")
	return c
}

func watchOps(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "watch", Short: "Follow operations until none is running", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			shown := map[uint64]string{}
			ended := map[[2]uint64]bool{}
			first := true
			return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
				// A new leader resumes the operations only when the stores have reported.
				status, err := pd.ClusterStatus(ctx)
				if err != nil {
					return false, e.Explain(err)
				}
				answer, err := pd.Placement().ListOperators(ctx, historyShown)
				if err != nil {
					return false, e.Explain(err)
				}
				for _, op := range answer.Running {
					if now := viewOperator(op).progress(); shown[op.Number] != now {
						shown[op.Number] = now
						fmt.Fprintln(cmd.OutOrStdout(), now)
					}
				}
				for _, op := range answer.History {
					id := [2]uint64{op.Number, op.Shard} // A new leader uses the numbers again.
					if !first && !ended[id] {
						fmt.Fprintf(cmd.OutOrStdout(), "operation %d, shard %d: %s\n", op.Number, op.Shard, op.Outcome)
					}
					ended[id] = true
				}
				for _, d := range answer.Drains {
					if now := drainView(adminview.DrainOf(d)).text(); shown[^d.Store] != now {
						shown[^d.Store] = now
						fmt.Fprintln(cmd.OutOrStdout(), now)
					}
				}
				first = false
				return len(answer.Running) == 0 && !draining(answer.Drains) && status.Phase != admin.TakingOver, nil
			})
		},
	}
}

func draining(all []*pdpb.Drain) bool {
	for _, d := range all {
		if !d.Empty {
			return true
		}
	}
	return false
}

type (
	operatorsView    adminview.Operations
	operatorView     adminview.Operation
	adminRequestView adminview.AdminRequest
	drainView        adminview.Drain
)

func viewOperators(a *pdpb.ListOperatorsResponse) operatorsView {
	return operatorsView(adminview.OperationsOf(a))
}

func viewOperator(op *pdpb.Operator) operatorView { return operatorView(adminview.OperationOf(op)) }

func (w adminRequestView) text() string {
	text := fmt.Sprintf("requested at %s: shard %d: %s", w.Since, w.Shard, w.Action)
	if w.From != 0 {
		text += fmt.Sprintf(" from store %d", w.From)
	}
	if w.To != 0 {
		text += fmt.Sprintf(" to store %d", w.To)
	}
	return text
}

func (v operatorsView) show(out io.Writer) {
	if len(v.Running)+len(v.Requests)+len(v.Drains) == 0 {
		fmt.Fprintln(out, "Nothing is under way.")
		return
	}
	var rows []table.Row
	for _, op := range v.Running {
		rows = append(rows, table.Row{op.Number, op.Shard, op.By, op.From, op.To, operatorView(op).stepText(), operatorView(op).bytesText(), op.Why})
	}
	if len(rows) > 0 {
		grid(out, table.Row{"op", "shard", "by", "from", "to", "step", "copied", "why"}, rows, "op", "shard")
	}
	for _, w := range v.Requests {
		fmt.Fprintln(out, adminRequestView(w).text())
	}
	for _, d := range v.Drains {
		fmt.Fprintln(out, drainView(d).text())
	}
}

func (v operatorView) stepText() string {
	if v.Step == 0 || int(v.Step) > len(v.Steps) {
		return ""
	}
	text := fmt.Sprintf("%d/%d %s", v.Step, len(v.Steps), v.Steps[v.Step-1])
	if v.Waits != "" {
		text += " (waits: " + v.Waits + ")"
	}
	return text
}

func (v operatorView) bytesText() string {
	if v.BytesTotal == 0 {
		return ""
	}
	text := bytesText(v.BytesDone) + " of " + bytesText(v.BytesTotal)
	if v.BytesRate > 0 && v.LeftMs > 0 {
		text += fmt.Sprintf(", %s/s, %v left", bytesText(v.BytesRate), (time.Duration(v.LeftMs) * time.Millisecond).Round(time.Second))
	}
	return text
}

// progress describes an operation's progress in one line.
func (v operatorView) progress() string {
	return fmt.Sprintf("operation %d, shard %d (%s): %s", v.Number, v.Shard, v.Why, v.stepAndBytesText())
}

func (v operatorView) stepAndBytesText() string {
	line := v.stepText()
	if copied := v.bytesText(); copied != "" {
		line += ", " + copied
	}
	return line
}

// show prints the steps of an operation that has just started, or that a dry run has planned.
func (v operatorView) show(out io.Writer) {
	for _, s := range v.Statement {
		fmt.Fprintln(out, s)
	}
	if len(v.Steps) == 0 {
		return
	}
	what := fmt.Sprintf("operation %d", v.Number)
	if v.DryRun {
		what = "would be done"
	}
	fmt.Fprintf(out, "%s, shard %d from %s to %s:\n", what, v.Shard, v.From, v.To)
	v.showSteps(out)
}

func (v operatorView) showSteps(out io.Writer) {
	for i, s := range v.Steps {
		fmt.Fprintf(out, "  %d. %s\n", i+1, s)
	}
}

func (d drainView) text() string {
	if d.Stopped {
		return fmt.Sprintf("store %d is empty: it has stopped, so run miructl store remove %d", d.Store, d.Store)
	}
	if d.Empty {
		return fmt.Sprintf("store %d is empty: switch it off, then miructl store remove %d", d.Store, d.Store)
	}
	text := fmt.Sprintf("store %d is draining: %s, %s left", d.Store, plural.Of(d.ReplicasLeft, "replica"), bytesText(d.BytesLeft))
	if d.Obstacle != "" {
		return text + ", but " + d.Obstacle
	}
	if d.LeftMs > 0 {
		text += fmt.Sprintf(", about %v", (time.Duration(d.LeftMs) * time.Millisecond).Round(time.Second))
	}
	return text
}

func printHistory(out io.Writer, history []adminview.Operation) {
	var rows []table.Row
	for _, op := range history {
		rows = append(rows, table.Row{
			op.Number, op.Shard, op.By, op.From, op.To, op.Ended, op.Took.Round(100 * time.Millisecond), op.Outcome, strings.TrimSpace(op.Why),
		})
	}
	grid(out, table.Row{"op", "shard", "by", "from", "to", "ended", "took", "outcome", "why"}, rows, "op", "shard", "took")
}
