package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/spread"
)

var spreadSteps = map[spread.Step]string{
	spread.Begun:     "the namespace keeps serving",
	spread.Cleared:   "copying its keys to all shards",
	spread.Copied:    "only the newest writes are missing",
	spread.Paused:    "clients wait",
	spread.Closed:    "the old keys no longer change",
	spread.CaughtUp:  "the copy has every write",
	spread.Sealed:    "the copy is on disk",
	spread.Committed: "clients use all shards",
	spread.Moved:     "deleting the old keys",
	spread.Deleted:   "one copy is left",
	spread.Done:      "nothing is left to clean up",
}

func newNamespaceSpread(e *env) *cobra.Command {
	var dry, cancel, yes, ignoreFreeSpace bool
	cmd := &cobra.Command{
		Use: "spread NAME", Short: "Spread a namespace over all shards while it serves", Args: cobra.ExactArgs(1),
		Long: `Spread a namespace over all shards while it serves. Its keys are copied, and its
clients then wait briefly. Name, users, tokens, quotas, TTLs and the order of
pipelines stay. Some commands get slower, which --dry-run lists, and only a
restore leads back. If the command ends early, the namespace keeps serving: run
it again.`,
		Example: "  miructl namespace spread shop --dry-run\n  miructl namespace spread shop",
		RunE: func(cmd *cobra.Command, args []string) error {
			status, err := e.NamespaceStatus(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if dry && status.Namespace.Spread {
				return exit.Negative(fmt.Errorf("namespace %s is spread already", args[0]))
			}
			if !cancel && !status.Namespace.Spread {
				plan, err := e.planSpreading(cmd, status, ignoreFreeSpace)
				if err != nil {
					return err
				}
				if dry {
					return e.show(cmd, plan, func(out io.Writer) { showSpreadPlan(out, plan) })
				}
				if risk := describeFullKeys(plan); risk != "" && !yes {
					if err := confirmRisk(cmd, risk, args[0]); err != nil {
						return err
					}
				}
			}
			job := &spread.Job{Cluster: &e.Cluster, Terminal: dialog{cmd}, Namespace: status, Cancel: cancel}
			job.Reached = func(step spread.Step) { job.Terminal.Notef("%s: %s", step, spreadSteps[step]) }
			result, err := job.Run(cmd.Context())
			if err != nil {
				return err
			}
			return e.show(cmd, result, func(out io.Writer) { showSpreadResult(out, result) })
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would change, and who uses full keys")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "delete the copy of an unfinished run, and keep one shard")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation if grants or clients use full keys")
	cmd.Flags().BoolVar(&ignoreFreeSpace, "ignore-free-space", false, "begin although the copy may not fit on the disks")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	return cmd
}

// planSpreading makes a plan with a fresh count of the keys.
func (e *env) planSpreading(cmd *cobra.Command, status *pdpb.NamespaceStatus, ignoreFreeSpace bool) (spread.Plan, error) {
	plan, err := spread.MakePlan(cmd.Context(), &e.Cluster, status)
	if err != nil {
		return plan, err
	}
	if size := e.recount(cmd, status).Size; size != nil {
		plan.Keys, plan.Bytes = size.Keys, size.Bytes
	}
	if ignoreFreeSpace {
		return plan, nil
	}
	return plan, plan.CheckRoom(cmd.Context(), &e.Cluster, status)
}

func showSpreadPlan(out io.Writer, p spread.Plan) {
	fmt.Fprintf(out, "This would copy %s (%s) of namespace %s to all shards. Until it ends, they take twice the disk space.\n",
		plural.Of(p.Keys, "key"), humanize.IBytes(p.Bytes), p.Namespace)
	fmt.Fprintf(out, "\nAt the switch:%s\nAfterwards:%s\n", indentedLines(p.AtSwitch), indentedLines(p.Afterwards))
	if risk := describeFullKeys(p); risk != "" {
		fmt.Fprint(out, risk)
		return
	}
	fmt.Fprintf(out, "No grant uses full keys (%s), and the routers have seen no client do so in the last hour.\n", p.OldPrefix)
}

func describeFullKeys(p spread.Plan) string {
	users := slices.Concat(p.FullKeyGrants, p.FullKeyClients)
	if len(users) == 0 {
		return ""
	}
	return fmt.Sprintf("These grants and clients use full keys, and will stop working. After this command, not before, change %s to %s in them:%s",
		p.OldPrefix, p.NewPrefix, indentedLines(users))
}

func indentedLines(lines []string) string { return "\n  " + strings.Join(lines, "\n  ") + "\n" }

func showSpreadResult(out io.Writer, r spread.Result) {
	switch {
	case !r.Spread:
		fmt.Fprintf(out, "namespace %s stays in one shard\n", r.Namespace)
	case r.PauseMs == 0:
		fmt.Fprintf(out, "namespace %s is spread\n", r.Namespace)
	default:
		fmt.Fprintf(out, "namespace %s is spread; its clients waited for at most %d ms\n", r.Namespace, r.PauseMs)
	}
}
