package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/recovery"
)

// recoverAll runs `shard recover --all`.
func (e *env) recoverAll(cmd *cobra.Command, r recoverOptions) error {
	ctx := cmd.Context()
	pd, err := e.FindPD(ctx)
	if err != nil {
		return err
	}
	defer pd.Close()
	pd.SetTimeout(e.Timeout)
	r.dead = slices.Compact(slices.Sorted(slices.Values(r.dead)))
	job := &recovery.Job{Driver: patientDriver{e, pd}, Dead: viewEach(r.dead, func(id uint) uint64 { return uint64(id) })}
	line := newStatusLine(cmd)

	stop := line.follow(job.Progress)
	plan, err := job.Plan(ctx)
	stop()
	if err != nil {
		return exit.CauseOfStop(ctx, err)
	}
	view := recoverAllView{Plan: plan, Sentence: "accept lost writes", dead: job.Dead}
	if len(r.dead) > 0 {
		view.Sentence += " and ban stores " + listed(r.dead)
	}
	if e.output == outputTable {
		view.showPlan(cmd.OutOrStdout())
	}
	if !r.commit {
		if err := e.show(cmd, view, view.showDryRun); err != nil || len(plan.In(recovery.Blocked)) == 0 {
			return err
		}
		return exit.Silent(view.failure(recovery.Blocked))
	}
	if len(plan.In(recovery.NeedsForce)) > 0 {
		if err := r.confirmed(cmd, view.Sentence); err != nil {
			return err
		}
	}

	stop = line.follow(job.Progress)
	if err = job.Commit(ctx, plan); err == nil {
		err = job.Await(ctx, plan)
	}
	stop()
	if err != nil {
		return exit.Uncertain(fmt.Errorf("%w\nThe recoveries that have begun go on. Run the command again for the rest.", exit.CauseOfStop(ctx, err)))
	}
	view.Committed = slices.ContainsFunc(plan.Shards, func(s *recovery.Shard) bool { return s.Forced })
	return cmp.Or(e.show(cmd, view, view.showOutcome), view.failure(recovery.Blocked, recovery.Recovering, recovery.Automatic))
}

// patientDriver gives each call of a long command the time and the errors of a command with one call.
type patientDriver struct {
	env *env
	pd  *pdclient.Client
}

func callPatiently[T any](ctx context.Context, e *env, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, e.PDTimeout())
	defer cancel()
	answer, err := call(ctx)
	if err != nil {
		err = e.Explain(err)
	}
	return answer, err
}

func (d patientDriver) ListStores(ctx context.Context) (*pdpb.ListStoresResponse, error) {
	return callPatiently(ctx, d.env, d.pd.ListStores)
}

func (d patientDriver) ListShards(ctx context.Context, shards ...ident.ShardID) (*pdpb.ListShardsResponse, error) {
	return callPatiently(ctx, d.env, func(ctx context.Context) (*pdpb.ListShardsResponse, error) { return d.pd.ListShards(ctx, shards...) })
}

func (d patientDriver) RecoverShard(ctx context.Context, r *pdpb.RecoverShardRequest) (*pdpb.RecoverShardResponse, error) {
	return callPatiently(ctx, d.env, func(ctx context.Context) (*pdpb.RecoverShardResponse, error) { return d.pd.RecoverShard(ctx, r) })
}

type recoverAllView struct {
	*recovery.Plan
	Sentence string `json:"sentence"`
	// Committed is set if this run has forced any shard.
	Committed bool `json:"committed"`

	dead []uint64
}

func (v recoverAllView) showPlan(out io.Writer) {
	forced, automatic, blocked := v.In(recovery.NeedsForce), v.In(recovery.Automatic), v.In(recovery.Blocked)
	if len(forced) > 0 {
		showLosses(out, forced)
	}
	fmt.Fprintf(out, "Of %s, %s a forced recovery, and %s a leader.\n", plural.Of(v.Total, "shard"),
		plural.Choose(len(forced), "needs", "need"), plural.Choose(v.Total-len(v.Shards), "has", "have"))
	if len(automatic) > 0 {
		fmt.Fprintf(out, "%s without a command.\n", plural.Choose(len(automatic), "shard recovers", "shards recover"))
	}
	if len(blocked) > 0 {
		fmt.Fprintf(out, "%s cannot be recovered now:\n%s\n", plural.Of(len(blocked), "shard"), obstaclesOf(blocked))
	}
	for _, id := range v.dead {
		hosts := func(s *recovery.Shard) bool { return slices.Contains(s.Dead, id) }
		switch {
		case !slices.ContainsFunc(forced, hosts):
			fmt.Fprintf(out, "No recovery needs a ban of store %d. If it is not removed yet, replace it: docs/operations/disasters.md#a-machine-is-dead\n", id)
		case slices.ContainsFunc(blocked, hosts):
			fmt.Fprintf(out, "Store %d hosts shards that cannot be recovered. Once it is banned, it cannot bring them back.\n", id)
		}
	}
}

// showLosses prints a row for each shard, and below it each distinct statement of loss once.
func showLosses(out io.Writer, shards []*recovery.Shard) {
	var rows []table.Row
	var losses []string
	var missing uint64
	affected := map[string]int{}
	for _, s := range shards {
		var notes []string
		for _, loss := range s.Loss {
			if affected[loss] == 0 {
				losses = append(losses, loss)
			}
			affected[loss]++
			notes = append(notes, fmt.Sprintf("(%d)", slices.Index(losses, loss)+1))
		}
		known := "unknown"
		if s.MissingEntries > 0 {
			known = fmt.Sprint("at least ", s.MissingEntries)
		}
		missing += s.MissingEntries
		rows = append(rows, table.Row{s.ID, listed(s.Survivors), s.LastIndex, known, strings.Join(notes, " ")})
	}
	grid(out, table.Row{"shard", "survivors", "log ends at", "missing entries", "may lose"}, rows, "log ends at")
	fmt.Fprintln(out, "\nThis may be lost:")
	for i, loss := range losses {
		fmt.Fprintf(out, "  (%d) in %s: %s\n", i+1, plural.Of(affected[loss], "shard"), loss)
	}
	if missing > 0 {
		fmt.Fprintf(out, "The survivors are known to lack %s.\n", plural.Choose(missing, "committed log entry", "committed log entries"))
	}
	fmt.Fprintln(out)
}

// obstaclesOf lists the shards by obstacle, one obstacle a line.
func obstaclesOf(shards []*recovery.Shard) string {
	var obstacles []string
	ids := map[string][]uint64{}
	for _, s := range shards {
		obstacle := cmp.Or(s.Obstacle, "it has not elected a leader yet")
		if ids[obstacle] == nil {
			obstacles = append(obstacles, obstacle)
		}
		ids[obstacle] = append(ids[obstacle], s.ID)
	}
	return strings.Join(viewEach(obstacles, func(obstacle string) string { return "  shard " + listed(ids[obstacle]) + ": " + obstacle }), "\n")
}

func (v recoverAllView) showDryRun(out io.Writer) {
	if len(v.In(recovery.NeedsForce)) > 0 {
		fmt.Fprintln(out, "\nNothing has been changed. To do it, add --commit.")
	}
}

func (v recoverAllView) showOutcome(out io.Writer) {
	if recovered := len(v.In(recovery.Recovered)); recovered > 0 {
		fmt.Fprintf(out, "%s a leader again. miructl cluster health shows what is left to do.\n", plural.Choose(recovered, "shard has", "shards have"))
	}
}

// failure returns an error if a shard is in one of the states.
func (v recoverAllView) failure(states ...recovery.State) error {
	left := v.In(states...)
	if len(left) == 0 {
		return nil
	}
	if v.Committed {
		return exit.Incomplete(fmt.Errorf("%s no leader:\n%s", plural.Choose(len(left), "shard still has", "shards still have"), obstaclesOf(left)))
	}
	return exit.Negative(fmt.Errorf("nothing was changed, and %s cannot be recovered now:\n%s", plural.Of(len(left), "shard"), obstaclesOf(left)))
}
