package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// resetTimeStall is how long `cluster reset-time` waits for the next shard.
const resetTimeStall = 2 * time.Minute

func newResetTime(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "reset-time",
		Short: "Set shards that wrong clocks have left in the future back to the present",
		Long: `Set the time of each shard that is at least 7 minutes ahead back to the stores' clocks.
Correct the clocks first. The cluster serves meanwhile.

Keys that have expired stay deleted. Keys with up to an hour to live keep that
time to live, and all others keep their expiry time.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			reset, last, err := awaitTimeReset(e, cmd)
			if err != nil {
				return err
			}
			text := "the time of " + plural.Of(reset, "shard") + " is set back"
			if reset == 0 {
				text = "no shard needs its time set back"
			}
			if last.WaitS > 0 {
				text += fmt.Sprintf("; the clocks reach those that are slightly ahead in %v", time.Duration(last.WaitS)*time.Second)
			}
			return e.showStatement(cmd, text)
		},
	}
}

func awaitTimeReset(e *env, cmd *cobra.Command) (reset uint32, last *pdpb.ResetTimeResponse, err error) {
	say, progressed := sayChanges(cmd.ErrOrStderr()), time.Now()
	err = e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().ResetTime(ctx)
		if status.Code(err) == codes.Unimplemented {
			return false, exit.Refusal(errors.New("the cluster's release cannot set the time back: upgrade it"))
		}
		if err != nil {
			return false, e.Explain(err)
		}
		left := answer.Pending + answer.Leaderless
		if left < last.GetPending()+last.GetLeaderless() {
			progressed = time.Now()
		}
		reset, last = max(reset, answer.Pending), answer
		if left == 0 {
			return true, nil
		}
		state := fmt.Sprintf("%s ahead, %d without a leader", plural.Of(answer.Pending, "shard"), answer.Leaderless)
		if time.Since(progressed) > resetTimeStall {
			return false, fmt.Errorf("%s: a shard must first remove its expired keys; see `miructl cluster health`, and repeat the command", state)
		}
		say(state)
		return false, nil
	})
	return reset, last, err
}
