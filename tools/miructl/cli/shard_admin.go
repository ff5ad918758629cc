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

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// shardAdminCommands returns the commands that change the replicas or the leader of a shard.
func shardAdminCommands(e *env) []*cobra.Command {
	move := changeShard(e, pdpb.ShardAction_SHARD_ACTION_MOVE,
		"move ID --from STORE [--to STORE]", "Move a replica to another store")
	transfer := changeShard(e, pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER,
		"transfer-leader ID [--to STORE]", "Transfer the leadership of a shard")
	add := changeShard(e, pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA,
		"add-replica ID [--to STORE]", "Add a voter to a shard")
	remove := changeShard(e, pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA,
		"remove-replica ID --from STORE", "Remove a voter from a shard")
	return []*cobra.Command{move, transfer, add, remove, rebalance(e)}
}

func changeShard(e *env, action pdpb.ShardAction, use, short string) *cobra.Command {
	req := &pdpb.ChangeShardRequest{Action: action}
	needsFrom := action == pdpb.ShardAction_SHARD_ACTION_MOVE || action == pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA
	var wait bool
	c := &cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Shard, err = idOf(args[0], "shard"); err != nil {
				return err
			}
			if needsFrom && req.From == 0 {
				return exit.Misuse(fmt.Errorf("name the source store with --from"))
			}
			var view operatorView
			err = e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().ChangeShard(ctx, req)
				if err != nil {
					return e.Explain(err)
				}
				view = viewOperator(answer.Operator)
				view.Statement, view.DryRun = answer.Statement, req.DryRun
				return e.show(cmd, view, view.show)
			})
			if err != nil || !wait || req.DryRun || view.Number == 0 {
				return err
			}
			return e.awaitOperator(cmd, view)
		},
	}
	f := c.Flags()
	f.BoolVar(&req.DryRun, "dry-run", false, "only show the steps")
	f.BoolVar(&wait, "wait", false, "wait for completion and show progress")
	if needsFrom {
		f.Uint64Var(&req.From, "from", 0, "source store")
	}
	if action != pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA {
		f.Uint64Var(&req.To, "to", 0, "target store (default chosen by the placement driver)")
	}
	return c
}

// balancers are the schedulers that even out the replicas and the leaders among the stores.
var balancers = []string{"balance", "leaders"}

func rebalance(e *env) *cobra.Command {
	var dry bool
	c := &cobra.Command{
		Use: "rebalance", Short: "Balance replicas and leaders across stores",
		Long: `The schedulers "balance" and "leaders" run continuously. Rebalance shows their
remaining work, resumes them if they are paused, and waits until they finish.
With --dry-run it only shows the plan and the balance before and after.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				plan, err := pd.Placement().PlanBalance(ctx, &pdpb.PlanBalanceRequest{})
				if err != nil {
					return e.Explain(err)
				}
				view := viewPlan(plan)
				if err := e.show(cmd, view, view.show); err != nil || dry {
					return err
				}
				for _, name := range balancers {
					if err := pd.Placement().SteerScheduler(ctx, &pdpb.SteerSchedulerRequest{Name: name}); err != nil {
						return e.Explain(err)
					}
				}
				return nil
			})
			if err != nil || dry {
				return err
			}
			return e.awaitBalance(cmd)
		},
	}
	c.Flags().BoolVar(&dry, "dry-run", false, "only show the plan")
	return c
}

const (
	// pollInterval is how often a waiting command asks the placement driver.
	pollInterval = 500 * time.Millisecond
	// outageTimeouts, multiplied by --timeout, is how long it goes on without an answer.
	outageTimeouts = 12
	// blockedPolls is how often in a row balancing must be blocked. A new leader reports that too, but only for one poll,
	// because it holds the next plan back until it is ready (R79).
	blockedPolls = 3
)

// poll runs the callback every pollInterval until it returns true. Once that has succeeded, poll outlasts an outage of
// the placement drivers.
func (e *env) poll(cmd *cobra.Command, look func(context.Context, *pdclient.Client) (enough bool, err error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var answered time.Time
	say := sayChanges(cmd.ErrOrStderr())
	for {
		enough := false
		err := e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) (err error) {
			enough, err = look(ctx, pd)
			return err
		})
		switch {
		case err == nil && !enough:
			answered = time.Now()
		case exit.IsUnreachable(err) && !answered.IsZero() && time.Since(answered)/outageTimeouts < e.Timeout:
			say("waiting for a placement driver")
		default:
			return err
		}
		select {
		case <-tick.C:
		case <-cmd.Context().Done():
			return cmd.Context().Err()
		}
	}
}

// sayChanges returns a function that prints a line unless it repeats the previous one.
func sayChanges(out io.Writer) func(line string) {
	var shown string
	return func(line string) {
		if line != shown {
			shown = line
			fmt.Fprintln(out, line)
		}
	}
}

// awaitOperator shows the progress of an operation on a shard until the operation ends. A failover of the placement
// driver gives the operation a new number. So awaitOperator also recognizes the operation by its shard and its
// requester.
func (e *env) awaitOperator(cmd *cobra.Command, begun operatorView) error {
	say := sayChanges(cmd.ErrOrStderr())
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().ListOperators(ctx, historyShown)
		if err != nil {
			return false, e.Explain(err)
		}
		ours := func(op *pdpb.Operator) bool { return op.Shard == begun.Shard && op.By == begun.By }
		same := func(op *pdpb.Operator) bool { return ours(op) && op.Number == begun.Number }
		if i := slices.IndexFunc(answer.History, same); i >= 0 {
			return true, ended(cmd, answer.History[i])
		}
		if i := slices.IndexFunc(answer.Running, ours); i >= 0 {
			say(viewOperator(answer.Running[i]).progress())
			return false, nil
		}
		if i := slices.IndexFunc(answer.History, ours); i >= 0 {
			return true, ended(cmd, answer.History[i])
		}
		if slices.ContainsFunc(answer.Wishes, func(w *pdpb.AdminRequest) bool { return w.Shard == begun.Shard }) {
			say(fmt.Sprintf("shard %d is waiting to be scheduled; miructl scheduler why shard %d shows the reason", begun.Shard, begun.Shard))
			return false, nil
		}
		return e.checkLayout(ctx, cmd, pd, begun)
	})
}

// checkLayout finds out whether an operation on a shard has succeeded, by comparing the shard's replicas with the
// goal, begun.To. It is needed after a failover of the placement driver, because the new leader has no record of
// finished operations.
func (e *env) checkLayout(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client, begun operatorView) (known bool, err error) {
	answer, err := pd.ListShards(ctx, ident.ShardID(begun.Shard))
	if err != nil {
		return false, e.Explain(err)
	}
	var route *pdpb.Route
	if len(answer.Shards) > 0 {
		route = answer.Shards[0].Route
	}
	if route != nil && route.Leader == 0 {
		// Keep waiting if the placement driver does not know the shard's leader. A driver that has just taken over
		// learns it from the stores' next reports.
		return false, nil
	}
	if !hasLayout(route, begun.To) {
		return true, fmt.Errorf("operation %d has ended under another placement driver, and the shard is not as requested: see miructl shard get %d",
			begun.Number, begun.Shard)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "done")
	return true, nil
}

// hasLayout reports whether a shard's replicas are all voters, and are on exactly the stores in "layout". That string
// lists store IDs, such as "1 2* 4". A star marks the store that must be the leader, if any.
func hasLayout(route *pdpb.Route, layout string) bool {
	voters := strings.Fields(layout)
	return len(voters) == len(route.GetPeers()) && !slices.ContainsFunc(route.GetPeers(), func(p *metapb.Peer) bool {
		store := fmt.Sprint(p.Store)
		listed := slices.Contains(voters, store) || (p.Id == route.Leader && slices.Contains(voters, store+"*"))
		return !listed || p.Role != metapb.PeerRole_PEER_ROLE_VOTER
	})
}

// The function "ended" handles a finished operation. It prints "done" for a success, and returns an error for any
// other outcome.
func ended(cmd *cobra.Command, op *pdpb.Operator) error {
	if op.Outcome != "done" {
		return fmt.Errorf("operation %d: %s", op.Number, op.Outcome)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "done")
	return nil
}

// awaitBalance waits until no operation is running, and the placement driver plans no further moves to balance the
// stores.
func (e *env) awaitBalance(cmd *cobra.Command) error {
	left, blocked := -1, 0
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		plan, err := pd.Placement().PlanBalance(ctx, &pdpb.PlanBalanceRequest{})
		if err != nil {
			return false, e.Explain(err)
		}
		ops, err := pd.Placement().ListOperators(ctx, 0)
		if err != nil {
			return false, e.Explain(err)
		}
		if n := len(plan.Moves) + len(ops.Running); n != left {
			left = n
			fmt.Fprintf(cmd.ErrOrStderr(), "%s under way, %d to follow\n", plural.Of(len(ops.Running), "move"), len(plan.Moves))
		}
		schedulers, err := pd.Placement().ListSchedulers(ctx)
		if err != nil {
			return false, e.Explain(err)
		}
		blocked++
		if why := balanceBlocker(schedulers); why == "" || len(plan.Moves) == 0 {
			blocked = 0
		} else if blocked == blockedPolls {
			return false, exit.Negative(fmt.Errorf("balancing has stopped: %s", why))
		}
		return left == 0, nil
	})
}

// balanceBlocker returns why balancing cannot proceed, or "".
func balanceBlocker(all *pdpb.ListSchedulersResponse) string {
	for _, s := range all.Schedulers {
		if s.Paused && slices.Contains(balancers, s.Name) {
			return fmt.Sprintf("the scheduler %s was paused (miructl scheduler resume %s)", s.Name, s.Name)
		}
	}
	return all.Halted
}

type planView struct {
	Moves  []moveView `json:"moves"`
	Before []loadView `json:"before"`
	After  []loadView `json:"after"`
	Cut    bool       `json:"cut,omitempty"`
}

type moveView struct {
	Shard uint64 `json:"shard"`
	By    string `json:"by"`
	From  string `json:"from"`
	To    string `json:"to"`
	Bytes uint64 `json:"bytes"`
	Why   string `json:"why"`
}

type loadView struct {
	Store    uint64 `json:"store"`
	Replicas uint32 `json:"replicas"`
	Leaders  uint32 `json:"leaders"`
	Bytes    uint64 `json:"bytes"`
}

func viewPlan(p *pdpb.PlanBalanceResponse) planView {
	v := planView{Moves: []moveView{}, Before: viewLoads(p.Before), After: viewLoads(p.After), Cut: p.Cut}
	for _, m := range p.Moves {
		v.Moves = append(v.Moves, moveView{m.Shard, m.By, m.From, m.To, m.Bytes, m.Why})
	}
	return v
}

func viewLoads(all []*pdpb.StoreLoad) []loadView {
	v := []loadView{}
	for _, l := range all {
		v = append(v, loadView{l.Store, l.Replicas, l.Leaders, l.Bytes})
	}
	return v
}

func (v planView) show(out io.Writer) {
	if len(v.Moves) == 0 {
		fmt.Fprintln(out, "Nothing would move.")
		fmt.Fprintln(out, "A store that is still starting does not count yet; it gets its share once `miructl store ls` shows it as up.")
	} else {
		var rows []table.Row
		for _, m := range v.Moves {
			rows = append(rows, table.Row{m.Shard, m.By, m.From, m.To, bytesText(m.Bytes), m.Why})
		}
		grid(out, table.Row{"shard", "by", "from", "to", "size", "why"}, rows, "shard", "size")
	}
	if v.Cut {
		fmt.Fprintln(out, "... and more")
	}
	fmt.Fprintln(out)
	var rows []table.Row
	for i, b := range v.Before {
		a := v.After[i]
		rows = append(rows, table.Row{
			b.Store, fmt.Sprintf("%d -> %d", b.Replicas, a.Replicas), fmt.Sprintf("%d -> %d", b.Leaders, a.Leaders),
			bytesText(b.Bytes) + " -> " + bytesText(a.Bytes),
		})
	}
	grid(out, table.Row{"store", "replicas", "leaders", "size"}, rows, "store", "replicas", "leaders", "size")
}
