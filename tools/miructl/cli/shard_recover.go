package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

type recoverOptions struct {
	dead    []uint
	commit  bool
	confirm string
}

func newShardRecover(e *env) *cobra.Command {
	var r recoverOptions
	var all bool
	cmd := &cobra.Command{
		Use:   "recover {ID | --all} [--dead STORE,...] [--commit]",
		Short: "Force the recovery of shards; may lose writes",
		Long: `Force the recovery of shards that wait for lost stores. Those stores may hold
acknowledged writes that no other store has. Start every store you can first: a shard
that keeps a majority of its stores needs no command in the default mode.

Without --commit, the command only shows what may be lost. With --commit, it also
asks for confirmation and starts the recovery. --all covers every shard of the dead
stores that has no leader, and waits until they serve. It is safe to run it again.

A store declared dead never rejoins. If it returns, it exits and changes nothing.
Its directory may hold the only copy of the lost writes, so keep it, and read them
with miructl kept backup --data-dir.

Exit code 6: a shard cannot be recovered, and nothing was changed. Exit code 7: some
shards were recovered, and others still have no leader.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if all == (len(args) == 1) {
				return exit.Misuse(errors.New("give either the ID of a shard or --all"))
			}
			if all {
				return e.recoverAll(cmd, r)
			}
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || id == 0 {
				return exit.Misuse(fmt.Errorf("%q is no shard id: miructl shard ls shows them", args[0]))
			}
			return e.recoverShard(cmd, id, r)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "recover all shards without a leader; with --dead, those of the dead stores")
	cmd.Flags().UintSliceVar(&r.dead, "dead", nil, "`stores` that will never return; they are banned permanently")
	cmd.Flags().BoolVar(&r.commit, "commit", false, "run the recovery after confirmation")
	cmd.Flags().StringVar(&r.confirm, "confirm", "", "confirmation `sentence`, for scripts (default prompt)")
	return cmd
}

func (e *env) recoverShard(cmd *cobra.Command, id uint64, r recoverOptions) error {
	request := &pdpb.RecoverShardRequest{Shard: id}
	for _, store := range r.dead {
		request.DeadStores = append(request.DeadStores, uint64(store))
	}
	said, err := e.askToRecover(cmd.Context(), request)
	if err != nil {
		return err
	}
	view := viewRecovery(said, r)
	if said.Obstacle != "" {
		return exit.Negative(fmt.Errorf("shard %d is not recovered: %s", id, said.Obstacle))
	}
	if !r.commit {
		return e.show(cmd, view, view.showDryRun)
	}
	if e.output == outputTable {
		view.showPlan(cmd.OutOrStdout())
	}
	if err := r.confirmed(cmd, view.Sentence); err != nil {
		return err
	}
	request.Commit, request.Attempt, request.Generation = true, said.Attempt, said.Generation
	if said, err = e.askToRecover(cmd.Context(), request); err != nil {
		return err
	}
	if !said.Committed {
		return exit.Negative(fmt.Errorf("shard %d is not recovered: %s", id, said.Obstacle))
	}
	view = viewRecovery(said, r)
	return e.show(cmd, view, func(out io.Writer) {
		fmt.Fprintf(out, "shard %d is being recovered; miructl shard get %d shows the progress\n", id, id)
	})
}

func (e *env) askToRecover(ctx context.Context, request *pdpb.RecoverShardRequest) (said *pdpb.RecoverShardResponse, err error) {
	err = e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if said, err = pd.RecoverShard(ctx, request); err != nil {
			return e.Explain(err)
		}
		return nil
	})
	return said, err
}

// confirmed returns an error unless the confirmation sentence was typed.
func (r *recoverOptions) confirmed(cmd *cobra.Command, sentence string) error {
	typed := r.confirm
	if typed == "" {
		var err error
		if typed, err = askFor(cmd.Context(), cmd, "\n", sentence); err != nil && !errors.Is(err, io.EOF) {
			return exit.CauseOfStop(cmd.Context(), err)
		}
	}
	if typed != sentence {
		return exit.Misuse(fmt.Errorf("nothing was done: the sentence is %q", sentence))
	}
	return nil
}

type recoveryView struct {
	Shard      uint64   `json:"shard"`
	Generation uint32   `json:"generation"`
	Statement  []string `json:"statement"`
	Loss       []string `json:"loss"`
	Sentence   string   `json:"sentence"`
	Committed  bool     `json:"committed"`

	command string
}

func viewRecovery(said *pdpb.RecoverShardResponse, r recoverOptions) recoveryView {
	v := recoveryView{
		Shard: said.Shard, Generation: said.Generation, Statement: append([]string{}, said.Statement...), Loss: append([]string{}, said.Loss...),
		Sentence:  fmt.Sprintf("lose writes of shard %d", said.Shard),
		Committed: said.Committed,
		command:   fmt.Sprintf("miructl shard recover %d", said.Shard),
	}
	if len(r.dead) > 0 {
		v.Sentence += fmt.Sprintf(" and ban stores %s", listed(r.dead))
		v.command += " --dead " + listed(r.dead)
	}
	return v
}

func listed[ID uint | uint64](ids []ID) string {
	var words []string
	for _, id := range ids {
		words = append(words, fmt.Sprint(id))
	}
	return strings.Join(words, ",")
}

func (v recoveryView) showDryRun(out io.Writer) {
	v.showPlan(out)
	fmt.Fprintf(out, "\nNothing has been changed. To do it: %s --commit\n", v.command)
}

func (v recoveryView) showPlan(out io.Writer) {
	for _, line := range v.Statement {
		fmt.Fprintln(out, line)
	}
	fmt.Fprintln(out, "\nThis may be lost:")
	if len(v.Loss) == 0 {
		fmt.Fprintln(out, "  no known writes, but the placement driver is still waiting; see miructl cluster status")
	}
	for _, line := range v.Loss {
		fmt.Fprintln(out, "  "+line)
	}
}
