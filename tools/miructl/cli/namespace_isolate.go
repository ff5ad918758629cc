package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxIsolationWait is how long `namespace isolate` waits for each shard split to begin. It is long because the
// shard's stores may first have to finish copying another shard.
const maxIsolationWait = 10 * time.Minute

func newNamespaceIsolate(e *env) *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "isolate NAME", Short: "Give a namespace a shard of its own", Args: cobra.ExactArgs(1),
		Long: `Give a namespace a shard of its own, so that it does not wait for the commits of
other namespaces. This takes up to two splits of its shard, during which the
cluster serves. Each adds a shard, and shards never merge, so the command first
says what they cost. If it ends early, run it again.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := e.NamespaceStatus(cmd.Context(), args[0]); err != nil {
				return err
			}
			run := &isolation{env: e, cmd: cmd, request: &pdpb.IsolateNamespaceRequest{Name: args[0], DryRun: dry}}
			view, err := run.complete()
			if err != nil {
				return exit.AfterEffect(err, run.splits > 0)
			}
			return e.show(cmd, view, view.show)
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only check the isolation, and show how many shards it adds")
	return cmd
}

// isolation is one run of `namespace isolate`, which splits a namespace's shard until the namespace has a shard of
// its own. It asks the placement driver for one split at a time, and waits for each. If the command is interrupted,
// the running split continues, and a later run resumes from there.
type isolation struct {
	env     *env
	cmd     *cobra.Command
	request *pdpb.IsolateNamespaceRequest
	splits  uint32 // the number of splits completed during this run
	warned  bool
}

type isolationView struct {
	Namespace  string   `json:"namespace"`
	Shard      uint64   `json:"shard"`
	Neighbours []string `json:"shares_shard_with,omitempty"`
	Splits     uint32   `json:"splits"`
	SplitsLeft uint32   `json:"splits_left"`
	// ShardsAdded and ShardsAfter include the splits that are left.
	ShardsAdded uint32 `json:"shards_added"`
	ShardsAfter uint32 `json:"shards_after,omitempty"`
	// Share is the fraction of all key hashes that the namespace's shard owns after the last split. The root
	// namespace, and namespaces created with --spread, have keys in every shard. About this fraction of their keys
	// remains in the isolated shard.
	Share float64 `json:"share_of_hashes"`
	Waits string  `json:"waits,omitempty"`
}

func (i *isolation) complete() (isolationView, error) {
	if err := i.announceCost(); err != nil {
		return isolationView{}, err
	}
	for {
		answer, err := i.nextSplit(i.request)
		if err != nil {
			return isolationView{}, err
		}
		if answer.Warning != "" && !i.warned {
			i.warned = true
			warnf(i.cmd, "%s", answer.Warning)
		}
		if answer.SplitsLeft == 0 || i.request.DryRun {
			return isolationView{
				Namespace: i.request.Name, Shard: answer.Shard, Neighbours: answer.Neighbours, Splits: i.splits, SplitsLeft: answer.SplitsLeft,
				ShardsAdded: i.splits + answer.SplitsLeft, ShardsAfter: answer.ShardsAfter,
				Share: float64(answer.Hashes) / (1 << 32), Waits: answer.Waits,
			}, nil
		}
		op := answer.Operator
		i.cmd.PrintErrf("split %d of %d: operation %d, shard %d into %s\n", i.splits+1, i.splits+answer.SplitsLeft, op.Number, op.Shard, shardsText(op.Children))
		if err := i.env.awaitSplit(i.cmd, op.Shard, op.Children); err != nil {
			return isolationView{}, fmt.Errorf("the isolation is not complete; run the command again: %w", err)
		}
		i.splits++
	}
}

// announceCost says what the new shards will cost, before the first split begins. A dry run says it in its result.
func (i *isolation) announceCost() error {
	if i.request.DryRun {
		return nil
	}
	plan, err := i.nextSplit(&pdpb.IsolateNamespaceRequest{Name: i.request.Name, BeforeCreation: i.request.BeforeCreation, DryRun: true})
	if err == nil && plan.SplitsLeft > 0 {
		showIsolationCost(i.cmd.ErrOrStderr(), plan.SplitsLeft, plan.ShardsAfter)
	}
	return err
}

func showIsolationCost(out io.Writer, added, after uint32) {
	fmt.Fprintf(out, "the isolation adds %s, so the cluster will have %d; shards never merge, even if the namespace is removed\n",
		plural.Of(added, "shard"), after)
	fmt.Fprintln(out, "more shards make the writes and scans of the root and of spread namespaces cost more CPU: about 50 isolations can double that of a SET")
}

// nextSplit asks the placement driver for the next split that is needed to give the namespace its own shard. It keeps
// asking until that split has begun, or no further split is needed.
func (i *isolation) nextSplit(request *pdpb.IsolateNamespaceRequest) (answer *pdpb.IsolateNamespaceResponse, err error) {
	say, began := sayChanges(i.cmd.ErrOrStderr()), time.Now()
	err = i.env.poll(i.cmd, func(ctx context.Context, pd *pdclient.Client) (enough bool, err error) {
		answer, err = pd.Placement().IsolateNamespace(ctx, request)
		switch {
		case err != nil:
			return false, i.env.Explain(err)
		case answer.Waits == "", request.DryRun:
			return true, nil
		case time.Since(began) > maxIsolationWait:
			return false, exit.Refusal(fmt.Errorf("no split could begin for %v: %s", maxIsolationWait, answer.Waits))
		}
		say("waiting: " + answer.Waits)
		return false, nil
	})
	return answer, err
}

func (v isolationView) show(out io.Writer) {
	share := fmt.Sprintf("%.3f %% of the root's and spread keys", 100*v.Share)
	if v.SplitsLeft == 0 {
		fmt.Fprintf(out, "namespace %s is alone in shard %d, which also has %s\n", v.Namespace, v.Shard, share)
		return
	}
	if len(v.Neighbours) > 0 {
		fmt.Fprintf(out, "namespace %s shares shard %d with %s\n", v.Namespace, v.Shard, plural.List(v.Neighbours))
	}
	fmt.Fprintf(out, "%s would leave namespace %s alone in a shard with %s\n", plural.Of(v.SplitsLeft, "split"), v.Namespace, share)
	showIsolationCost(out, v.ShardsAdded, v.ShardsAfter)
	if v.Waits != "" {
		fmt.Fprintf(out, "it would have to wait: %s\n", v.Waits)
	}
}

// createInOwnShard splits off a shard for a namespace, and only then creates the namespace. The namespace therefore
// never shares a shard with another namespace, and a refused or interrupted run leaves no namespace behind.
func (e *env) createInOwnShard(cmd *cobra.Command, n *pdpb.Namespace, user firstUser) error {
	if user.wanted() { // A split cannot be undone, so look for a user of that name first.
		if err := e.TryAccessChange(cmd.Context(), admin.AddNamespaceWithUser(n, nil)); err != nil {
			return err
		}
	}
	run := &isolation{env: e, cmd: cmd, request: &pdpb.IsolateNamespaceRequest{Name: n.Name, BeforeCreation: true}}
	view, err := run.complete()
	if err == nil {
		err = e.createNamespace(cmd, n, user, fmt.Sprintf("created namespace %s, alone in shard %d", n.Name, view.Shard))
	}
	return exit.AfterEffect(err, run.splits > 0)
}

// checkIsolationsKept refuses a new namespace that would land in a shard which another namespace has to itself. The
// hash of a namespace's name determines its shard. Such a shard cannot be split any further, so the two namespaces
// would share it forever.
func (e *env) checkIsolationsKept(ctx context.Context, n *pdpb.Namespace) error {
	if n.Spread {
		return nil
	}
	listed, err := e.ListNamespaces(ctx)
	if err != nil {
		return err
	}
	hash := uint32(partition.Of(access.NamespaceOf(n).Prefix()))
	for _, other := range listed.Namespaces {
		if r := other.IsolatedIn; r != nil && r.First <= hash && hash <= r.Last {
			return exit.Refusal(fmt.Errorf("the name %s hashes into shard %d, which namespace %s has to itself, and no split could separate them: choose another name",
				n.Name, other.Shard, other.Namespace.Name))
		}
	}
	return nil
}

// sayNeighbours prints the other namespaces that are in the shard of a new namespace.
func (e *env) sayNeighbours(cmd *cobra.Command, name string) {
	listed, err := e.ListNamespaces(cmd.Context())
	if err != nil {
		warnf(cmd, "cannot tell whether it shares its shard: %v", err)
		return
	}
	created := admin.FindNamespace(listed, name)
	if names := neighboursOf(listed, created); len(names) > 0 {
		cmd.PrintErrf("It shares shard %d with %s, and they wait for each other's large commits. `miructl namespace isolate %s` gives it a shard of its own.\n",
			created.Shard, plural.List(names), name)
	}
}

// neighboursOf lists the namespaces that share a shard with n. It returns an empty list if n is nil.
func neighboursOf(listed *pdpb.ListNamespacesResponse, n *pdpb.NamespaceStatus) (names []string) {
	for _, other := range listed.Namespaces {
		if other.Shard != 0 && other.Shard == n.GetShard() && other.Namespace.Id != n.Namespace.Id && !other.Namespace.Removing {
			names = append(names, other.Namespace.Name)
		}
	}
	return names
}
