package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newClusterVerify(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "verify [SHARD...]",
		Short: "Read all replicas from disk and compare them",
		Long: `Read the replicas of all shards, or of the given ones, from disk and compare them.
The cluster also does this slowly in the background. While this command runs,
it takes up to one core of each store.

The exit code is 0 if all replicas are good, 6 if one is damaged or differs,
and otherwise 7 if one could not be checked.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &pdpb.VerifyShardsRequest{}
			for _, arg := range args {
				id, err := idOf(arg, "shard")
				if err != nil {
					return err
				}
				req.Shards = append(req.Shards, id)
			}
			view, err := awaitVerification(e, cmd, req)
			if err != nil {
				return err
			}
			if err := e.show(cmd, view, view.show); err != nil {
				return err
			}
			return view.outcome()
		},
	}
}

func awaitVerification(e *env, cmd *cobra.Command, req *pdpb.VerifyShardsRequest) (view verificationView, err error) {
	say := sayChanges(cmd.ErrOrStderr())
	err = e.poll(cmd, func(ctx context.Context, pd *pdclient.Client) (bool, error) {
		answer, err := pd.Placement().VerifyShards(ctx, req)
		if err != nil {
			return false, e.Explain(err)
		}
		req.SinceMs = answer.SinceMs
		view = viewVerification(answer)
		say(fmt.Sprintf("%d of %s done, %s compared", view.Shards, plural.Of(len(answer.Shards), "shard"), bytesText(view.Bytes)))
		return view.Shards == len(answer.Shards), nil
	})
	return view, err
}

// verificationView sums up a verification, which reads each shard's replicas from disk and compares them. Shards that
// are still being verified are not counted.
type verificationView struct {
	Shards   int           `json:"shards"`
	Bytes    uint64        `json:"bytes"`
	Good     int           `json:"good"`
	Problems []verdictView `json:"problems"`
}

type verdictView struct {
	Shard   uint64   `json:"shard"`
	Store   uint64   `json:"store"`
	Verdict string   `json:"verdict"`
	Reason  string   `json:"reason"`
	Keys    []string `json:"keys,omitempty"`
}

func viewVerification(answer *pdpb.VerifyShardsResponse) verificationView {
	view := verificationView{Problems: []verdictView{}}
	for _, shard := range answer.Shards {
		view.Bytes += shard.Bytes
		if shard.Done {
			view.Shards++
		}
		for _, r := range shard.Replicas {
			if r.Verdict == pdpb.VerifyVerdict_VERIFY_VERDICT_GOOD {
				view.Good++
				continue
			}
			view.Problems = append(view.Problems, verdictView{shard.Shard, r.Store, r.Verdict.Word(), r.Reason, r.Keys})
		}
	}
	return view
}

func (v verificationView) show(out io.Writer) {
	for _, p := range v.Problems {
		fmt.Fprintf(out, "shard %d, store %d: %s (%s)\n", p.Shard, p.Store, p.Verdict, p.Reason)
		for _, key := range p.Keys {
			fmt.Fprintln(out, "  "+key)
		}
	}
	fmt.Fprintf(out, "good replicas: %d of %d\n", v.Good, v.Good+len(v.Problems))
}

func (v verificationView) outcome() error {
	for _, p := range v.Problems {
		if p.Verdict != pdpb.VerifyVerdict_VERIFY_VERDICT_UNCHECKED.Word() {
			return exit.Negative(errors.New("a replica is damaged or differs: `miructl cluster health` shows whether action is required"))
		}
	}
	if len(v.Problems) > 0 {
		return exit.Incomplete(fmt.Errorf("%s could not be checked: repeat this when the cluster is healthy", plural.Of(len(v.Problems), "replica")))
	}
	return nil
}
