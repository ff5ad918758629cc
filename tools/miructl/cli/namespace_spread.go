package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/spread"
)

// spreadSteps describes the steps of the protocol, for --verbose.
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
	var dry, cancel, yes, ignoreFreeSpace, verbose bool
	cmd := &cobra.Command{
		Use: "spread NAME", Short: "Spread a namespace over all shards while it serves", Args: cobra.ExactArgs(1),
		Long: `Spread a namespace over all shards while it serves. Its keys are copied, and its
clients then wait briefly. Name, users, tokens, quotas, TTLs and the order of
pipelines stay. This is final: only a restore leads back. Run it with --dry-run
first, which lists what changes, and the recent commands that would fail. If the
command ends early, the namespace keeps serving: run it again.`,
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
				if !yes {
					if err := confirmSpreading(cmd, plan, asksUser(cmd)); err != nil {
						return err
					}
				}
				status.Usage = &pdpb.NamespaceUsage{Keys: plan.Keys, StorageBytes: plan.Bytes}
			}
			result, err := runSpreading(cmd, &spread.Job{Cluster: &e.Cluster, Namespace: status, Cancel: cancel}, verbose)
			if err != nil {
				return err
			}
			return e.show(cmd, result, func(out io.Writer) { showSpreadResult(out, result) })
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would change, and which clients would notice")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "delete the copy of an unfinished run, and keep one shard")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask, and begin even if recent commands or clients would then fail")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "also print each step within the three stages")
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

// confirmSpreading asks a user at a terminal. It stops a script only if something would break (G12).
func confirmSpreading(cmd *cobra.Command, p spread.Plan, atTerminal bool) error {
	switch fullKeys := describeFullKeys(p); {
	case len(p.Excesses) > 0:
		return exit.Misuse(errors.New("nothing was done. " + describeExcesses(p) + "Give their keys a common {tag}, make them smaller, or add --yes."))
	case atTerminal:
		showSpreadPlan(cmd.ErrOrStderr(), p)
		return confirmRisk(cmd, "\nThis cannot be undone.", p.Namespace)
	case fullKeys != "":
		return confirmRisk(cmd, fullKeys, p.Namespace)
	}
	return nil
}

func runSpreading(cmd *cobra.Command, job *spread.Job, verbose bool) (spread.Result, error) {
	line := newStatusLine(cmd)
	job.Terminal, job.Reached = line, func(step spread.Step) {
		if verbose {
			line.Notef("%s: %s", step, spreadSteps[step])
		}
	}
	defer line.follow(func() string { return viewSpreading(job.Progress()).String() })()
	return job.Run(cmd.Context())
}

func showSpreadPlan(out io.Writer, p spread.Plan) {
	fmt.Fprintf(out, "This would copy %s (%s) of namespace %s to all shards. Until it ends, they take twice the disk space.\n",
		plural.Of(p.Keys, "key"), humanize.IBytes(p.Bytes), p.Namespace)
	fmt.Fprintln(out, "It is final: only a restore from a backup, with the application stopped, leads back to one shard.")
	fmt.Fprintf(out, "\nAt the switch:%s\nAfterwards:%s\n", indentedLines(p.AtSwitch), indentedLines(p.Afterwards))
	fmt.Fprintf(out, "Calls without a common {tag} get these limits:%s\n", indentedLines(p.Limits))
	if len(p.RangeUses) > 0 {
		fmt.Fprintf(out, "These calls of the last day keep working, but their ranges will span all shards:%s", describeUses(p.RangeUses))
	}
	if len(p.KeyUses) > 0 {
		fmt.Fprintf(out, "These calls of the last day keep working, but will be slower:%s%s", describeUses(p.KeyUses), queueAdvice)
	}
	if len(p.Excesses) > 0 {
		fmt.Fprintf(out, "%sThe command therefore needs --yes.\n", describeExcesses(p))
	} else {
		fmt.Fprintln(out, "The running routers have seen no command in the last day that a limit would refuse.")
	}
	fmt.Fprint(out, cmp.Or(describeFullKeys(p),
		fmt.Sprintf("No grant uses full keys (%s), and the routers have seen no client do so in the last hour.\n", p.OldPrefix)))
}

const queueAdvice = `If they belong to a job queue, such as BullMQ or Sidekiq, it will handle far fewer jobs. First give its keys one hash tag,
as BullMQ's prefix "{jobs}" does, or move it to a namespace of its own, which keeps one shard.
`

func describeUses(uses []spread.RangeUse) string {
	return indentedLines(viewEach(uses, func(u spread.RangeUse) string { return fmt.Sprintf("%s: %s", u.Kind, callsText(u.Count, u.LastMsAgo)) }))
}

func describeExcesses(p spread.Plan) string {
	const heading = "These commands of the last day exceed a limit, and can be refused once the namespace is spread:"
	return heading + indentedLines(viewEach(p.Excesses, func(e spread.Excess) string {
		return fmt.Sprintf("%s: up to %s %s, where %s are allowed; %s", strings.ToUpper(e.Command), countText(e.Largest), e.Limit, countText(e.Allowed),
			callsText(e.Count, e.LastMsAgo))
	}))
}

func callsText(count, lastMsAgo uint64) string {
	return fmt.Sprintf("%s, the last %s", plural.Of(count, "call"), agoText(max(1000, lastMsAgo)))
}

func countText(n uint64) string { return humanize.Comma(int64(n)) }

// spreadingView is how far a spreading is. The numbers are zero if they are unknown.
type spreadingView struct {
	Stage string `json:"stage"`
	// Running is false if no router has heard from the command in the last minute.
	Running    bool   `json:"running"`
	Keys       uint64 `json:"keys"`
	TotalKeys  uint64 `json:"total_keys"`
	Bytes      uint64 `json:"bytes"`
	TotalBytes uint64 `json:"total_bytes"`
	LeftMs     uint64 `json:"left_ms"`
}

// viewSpreading accepts nil for a job that has reported no progress.
func viewSpreading(stage pdpb.SpreadStage, p *metapb.SpreadProgress) *spreadingView {
	return &spreadingView{access.StageName(stage), true, p.GetKeys(), p.GetTotalKeys(), p.GetBytes(), p.GetTotalBytes(), p.GetLeftMs()}
}

func (v *spreadingView) String() string {
	if !v.Running {
		return v.Stage + ", but no command is running: see miructl cluster health"
	}
	outOf := func(done, total uint64, text func(uint64) string) string {
		if total == 0 {
			return text(done)
		}
		return text(done) + " of " + text(total)
	}
	text := v.Stage
	if v.Keys+v.TotalKeys > 0 {
		text += ", " + outOf(v.Keys, v.TotalKeys, countText) + " keys"
	}
	if v.Bytes > 0 {
		text += ", " + outOf(v.Bytes, v.TotalBytes, bytesText)
	}
	if v.LeftMs > 0 {
		text += fmt.Sprintf(", about %v left", max(time.Second, (time.Duration(v.LeftMs)*time.Millisecond).Round(time.Second)))
	}
	return text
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
