package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// checkProgressInterval is how often `cluster check` repeats its progress message while it waits for the same thing.
const checkProgressInterval = 15 * time.Second

type checkRequest struct {
	plan     checklist.BackupPlan
	machines checklist.MachinePlan
	accepted []string
	wait     time.Duration
}

func newClusterCheck(e *env) *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Check that the cluster is fit for production; exit code 6 if not",
		Long: `Check that the cluster is fit for production, and show the remedy for each
failure. Exit code 6: a check has failed, or its result is unknown.

Only what the processes and the backup report after the check has begun counts, so
it takes about 10 seconds. It also waits for a cluster that is still starting.
The key in --dir or --identity must open the backup. Without either, the result
says that the key was not tested. The cluster must have the machines of the plan
in --dir, and no change of them may be unfinished.

The checks: ` + strings.Join(checklist.Names(), ", ") + ".",
		Args: cobra.NoArgs,
	}
	var r checkRequest
	dir, keys := addClusterDirFlag(c), addIdentityFlag(c)
	c.Flags().DurationVar(&r.wait, "wait", 2*time.Minute, "how long to wait for a cluster that is starting; 0 waits only for the next reports")
	c.Flags().StringSliceVar(&r.accepted, "accept", nil, "`names` of checks that do not apply to this cluster, and need not pass")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := r.validate(); err != nil {
			return exit.Misuse(err)
		}
		if r.plan, err = findBackupPlan(*dir, cmd.Flags().Changed("dir"), keys); err != nil {
			return err
		}
		r.machines = findMachinePlan(*dir)
		report, err := e.awaitChecks(cmd, r)
		if err != nil {
			return err
		}
		if err := e.show(cmd, report, checkView(report).show); err != nil {
			return err
		}
		if !report.Passed {
			return exit.Silent(exit.Negative(errors.New("not fit for production")))
		}
		return nil
	}
	return c
}

func (r *checkRequest) validate() error {
	if r.wait < 0 {
		return fmt.Errorf("--wait %v: choose a positive duration, such as 5m, or 0", r.wait)
	}
	for i, name := range r.accepted {
		r.accepted[i] = strings.ToLower(strings.TrimSpace(name))
		if !slices.Contains(checklist.Names(), r.accepted[i]) {
			return fmt.Errorf("--accept %q: choose among %s", name, strings.Join(checklist.Names(), ", "))
		}
	}
	return nil
}

// awaitChecks runs the checks of `cluster check`. It repeats them, for a limited time, if the cluster is unreachable
// or if a failed check may soon pass by itself.
func (e *env) awaitChecks(cmd *cobra.Command, r checkRequest) (checklist.Report, error) {
	again := time.NewTicker(time.Second)
	defer again.Stop()
	deadline := time.Now().Add(r.wait)
	var began *pdpb.ClusterStatusResponse
	probes := &etcdProbes{env: e}
	var shown string
	var shownAt, reportsDue time.Time
	for {
		var report checklist.Report
		var facts checklist.Facts
		err := e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) (err error) {
			if facts, err = gatherFacts(ctx, pd); err != nil {
				return e.Explain(err)
			}
			return nil
		})
		if err == nil {
			if began == nil {
				began, reportsDue = facts.Status, time.Now().Add(checklist.ReportPeriod)
			}
			facts.Began, facts.Plan, facts.Machines = began, r.plan, r.machines
			facts.EtcdPorts = probes.run(cmd.Context(), facts.Status.Routers)
			report = checklist.Judge(facts, r.accepted)
		}
		subject, cause := awaited(report, err)
		left := time.Until(deadline)
		if time.Now().Before(reportsDue) && slices.ContainsFunc(report.Checks, func(r checklist.Result) bool { return r.AwaitsReport }) {
			subject, cause, left = "new reports", "each process must show that it runs", time.Until(reportsDue)
		}
		if subject == "" || left <= 0 {
			return report, err
		}
		if subject != shown || time.Since(shownAt) >= checkProgressInterval {
			shown, shownAt = subject, time.Now()
			cmd.PrintErrf("waiting up to %v for %s: %s\n", left.Round(time.Second), subject, cause)
		}
		select {
		case <-again.C:
		case <-cmd.Context().Done():
			return report, cmd.Context().Err()
		}
	}
}

func gatherFacts(ctx context.Context, pd *pdclient.Client) (checklist.Facts, error) {
	status, err := pd.ClusterStatus(ctx)
	if err != nil {
		return checklist.Facts{}, err
	}
	stores, err := pd.ListStores(ctx)
	if err != nil {
		return checklist.Facts{}, err
	}
	shards, err := pd.ListShards(ctx)
	if err != nil {
		return checklist.Facts{}, err
	}
	namespaces, err := pd.ListNamespaces(ctx)
	if err != nil {
		return checklist.Facts{}, err
	}
	config, err := pd.Placement().GetConfig(ctx)
	return checklist.Facts{Status: status, Stores: stores.Stores, Shards: shards.Shards, Namespaces: namespaces.Namespaces, Settings: config.GetSettings()}, err
}

// awaited says what `cluster check` should wait for, and why. If the cluster is unreachable, the subject is "the
// cluster". Otherwise it is the first check that may still pass without help (Pending). The results are empty if
// waiting would not help.
func awaited(report checklist.Report, err error) (subject, cause string) {
	if exit.IsUnreachable(err) {
		return "the cluster", err.Error()
	}
	for _, r := range report.Checks {
		if r.Pending {
			return r.Name, r.What
		}
	}
	return "", ""
}

type checkView checklist.Report

func (v checkView) show(out io.Writer) {
	var open []string
	for _, r := range v.Checks {
		verdict := string(r.Verdict)
		if !r.OK() {
			verdict = strings.ToUpper(verdict)
			open = append(open, r.Name)
		}
		fmt.Fprintf(out, "%-8s  %-12s  %s\n", verdict, r.Name, r.What)
		if !r.OK() {
			fmt.Fprintf(out, "%-24sto do: %s\n", "", r.Todo)
		}
	}
	if v.Passed {
		fmt.Fprintln(out, "\nThe cluster passes.")
		return
	}
	fmt.Fprintf(out, "\nThe cluster does not pass: %s. If a check does not apply to it, name that in --accept.\n", strings.Join(open, ", "))
}
