package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newCluster(e *env) *cobra.Command {
	status := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's status and issues",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ClusterStatus(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := viewCluster(answer)
				return e.show(cmd, view, view.show)
			})
		},
	}
	cmd := group("cluster", "Set up and inspect a cluster")
	addSection(cmd, "Inspect", status, newHealth(e), newClusterEvents(e), newClusterCheck(e), newClusterReport(e), newClusterVerify(e), newLevel(e),
		newDescribeMachine(e))
	addSection(cmd, "Set up", newClusterInit(e), newClusterInstall(e), newAdopt(e))
	addSection(cmd, "Change machines", newAddMachine(e), newMoveMachine(e), newReplaceMachine(e), newRetireMachine(e),
		newClusterCombine(e), newClusterSeparate(e))
	addSection(cmd, "Renew certificates and keys", newRenew(e), newRotateCA(e), newRotateBackupKey(e))
	addSection(cmd, "Intervene", newMode(e), newDurability(e), newForgetRouter(e), newAcceptDrivers(e), newResetTime(e))
	return cmd
}

func newForgetRouter(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "forget-router ADDRESS",
		Short: "Forget a router that is gone for good, so that it needs no action and blocks no raise of the feature level",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				if err := pd.Placement().ForgetRouter(ctx, args[0]); err != nil {
					return e.Explain(err)
				}
				return e.showStatement(cmd, "router "+args[0]+" is forgotten until it reports again")
			})
		},
	}
}

func newAcceptDrivers(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "accept-drivers NUMBER",
		Short: "End the health issue of a number of placement drivers that is even, or lower than it was",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			count, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil {
				return exit.Misuse(fmt.Errorf("%q is no number: give the number of placement drivers that the cluster should have", args[0]))
			}
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				if err := pd.Placement().AcceptDrivers(ctx, uint32(count)); err != nil {
					return e.Explain(err)
				}
				return e.showStatement(cmd, "the cluster now expects "+plural.Of(count, "placement driver"))
			})
		},
	}
}

type clusterView adminview.Cluster

func viewCluster(a *pdpb.ClusterStatusResponse) clusterView {
	return clusterView(adminview.ClusterOf(a))
}

// list replaces nil by an empty list, so that JSON has [] and not null.
func list(words []string) []string { return append([]string{}, words...) }

func (v clusterView) show(out io.Writer) {
	fmt.Fprintf(out, "cluster %s: %s\n\n", v.Cluster, v.Phase)
	rows := []table.Row{
		{"stores", fmt.Sprintf("%d of %d up", v.StoresUp, v.StoresTotal), v.missing()},
		{"shards", fmt.Sprintf("%d of %d have a leader", v.ShardsWithLeader, v.ShardsTotal), ""},
		{"", fmt.Sprintf("%d of %d fully replicated", v.ShardsFullyReplicated, v.ShardsTotal), plural.Of(v.ReplicasWanted, "replica") + " each"},
	}
	rows = append(rows, v.driverRows()...)
	for _, r := range v.Routers {
		rows = append(rows, table.Row{"router", r.GRPC, otherAddresses(r)})
	}
	if len(v.Routers) == 0 {
		rows = append(rows, table.Row{"routers", "none", ""})
	}
	if adminview.RefusesWrites(v.Mode) {
		rows = append(rows, table.Row{"mode", v.Mode, "writes are refused"})
	}
	for _, b := range v.Backups {
		rows = append(rows, table.Row{"backup", b.Location, fmt.Sprintf("newest delta %.0f s ago", b.AgeSeconds)})
	}
	if s := v.Standby; s != nil {
		rows = append(rows, table.Row{"standby of", s.Location, fmt.Sprintf("%s, %.0f s behind", s.State, s.LagSeconds)})
	}
	if hint := levelView(v.Level).hint(); hint != "" {
		rows = append(rows, table.Row{"feature level", fmt.Sprint(v.Level.Level), hint})
	}
	rows = append(rows, settledRows(v.Promise, v.Settled)...)
	grid(out, nil, rows)
	fmt.Fprintln(out)
	v.showIssues(out)
}

func (v clusterView) showIssues(out io.Writer) {
	issues := slices.Concat(v.Findings, v.Refusals)
	if len(issues) == 0 {
		fmt.Fprintln(out, "Nothing needs your attention.")
	}
	for _, f := range issues {
		fmt.Fprintln(out, "! "+f)
	}
}

// The method "missing" tells the user how many stores the placement driver is still waiting for. It returns "" if the
// driver is not waiting.
func (v clusterView) missing() string {
	switch {
	case v.Phase == admin.TakingOver:
		return fmt.Sprintf("%d of %d have reported to this placement driver", v.StoresReported, v.StoresTotal)
	case v.StoresTotal >= v.InitialStores, v.ShardsTotal > 0:
		return ""
	}
	return fmt.Sprintf("waiting for %d more before the first shards are made", v.InitialStores-v.StoresTotal)
}

// driverRows returns one table row for each placement driver, the leader first. A single row with all their addresses
// could be too wide.
func (v clusterView) driverRows() (rows []table.Row) {
	rows = append(rows, table.Row{"placement drivers", v.PDLeader, "leader"})
	for _, addr := range v.PDs {
		if addr != v.PDLeader {
			rows = append(rows, table.Row{"", addr, ""})
		}
	}
	return rows
}

// otherAddresses lists a router's Redis, HTTP and metrics addresses. It shows only the port if the host is the
// same as for gRPC.
func otherAddresses(r adminview.Router) string {
	host := r.GRPC[:strings.LastIndexByte(r.GRPC, ':')+1]
	var words []string
	for _, w := range [][2]string{{"redis", r.Redis}, {"http", r.HTTP}, {"metrics", r.Metrics}} {
		if w[1] != "" {
			words = append(words, w[0]+" "+strings.TrimPrefix(w[1], host))
		}
	}
	return strings.Join(words, ", ")
}
