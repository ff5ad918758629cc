package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newShardRebuild(e *env) *cobra.Command {
	req := &pdpb.RebuildReplicaRequest{}
	c := &cobra.Command{
		Use:   "rebuild ID STORE",
		Short: "Replace the data of a replica that differs",
		Long: `Replace the data of a replica by a snapshot of another one, and wait until that
is done. The store keeps the old data until the snapshot is complete.
Interrupting the command does not cancel the rebuild.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Shard, err = idOf(args[0], "shard"); err != nil {
				return err
			}
			if req.Store, err = idOf(args[1], "store"); err != nil {
				return err
			}
			if err := awaitRebuild(e, cmd, req); err != nil {
				return err
			}
			return e.show(cmd, map[string]uint64{"shard": req.Shard, "store": req.Store}, func(out io.Writer) {
				fmt.Fprintf(out, "the replica of shard %d on store %d is rebuilt\n", req.Shard, req.Store)
			})
		},
	}
	c.Flags().BoolVar(&req.Force, "force", false, "replace the data although no majority has shown it to be wrong")
	return c
}

func awaitRebuild(e *env, cmd *cobra.Command, req *pdpb.RebuildReplicaRequest) error {
	say := sayChanges(cmd.ErrOrStderr())
	return e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().RebuildReplica(ctx, req)
		if err != nil {
			return false, exit.AfterEffect(e.Explain(err), req.Copy != 0)
		}
		req.Copy = answer.Copy
		say("waiting for a snapshot of another replica")
		return answer.Done, nil
	})
}
