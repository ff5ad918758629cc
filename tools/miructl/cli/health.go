package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newHealth(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "health",
		Short: "Check the cluster's health and list required actions",
		Long: `Check the cluster's health and list required actions. Exit code 6: action is
required, or some keys cannot be read or written. Transient issues are listed
with exit code 0, and so are warnings about an open cluster.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ClusterStatus(ctx)
				if err != nil {
					return e.explain(err)
				}
				view := viewHealth(answer)
				if err := e.show(cmd, view, view.show); err != nil {
					return err
				}
				if view.Health == unavailable || view.Health == actionRequired {
					return silentError{negative{errors.New(view.Health)}}
				}
				return nil
			})
		},
	}
}

// Health states, worst first. Scripts match these values in the JSON output.
const (
	unavailable    = "some keys are unavailable"
	actionRequired = "needs a person"
	unsettled      = "not settled yet"
	healthy        = "healthy"
)

type healthView struct {
	Health   string      `json:"health"`
	Findings []issueView `json:"findings"`
	// Warnings concern security. They change neither Health nor the exit code.
	Warnings []issueView `json:"warnings,omitempty"`
}

type issueView struct {
	What   string `json:"what"`
	Todo   string `json:"todo"` // empty: nothing, it passes by itself
	Outage bool   `json:"outage"`
}

func viewHealth(a *pdpb.ClusterStatusResponse) healthView {
	v := healthView{Health: healthy, Findings: []issueView{}}
	for _, w := range a.Warnings {
		v.Warnings = append(v.Warnings, issueView{What: w.What, Todo: w.Todo})
	}
	outage, task := false, false
	for _, d := range a.Details {
		v.Findings = append(v.Findings, issueView{d.What, d.Todo, d.Outage})
		outage, task = outage || d.Outage, task || d.Todo != ""
	}
	switch {
	case outage:
		v.Health = unavailable
	case task:
		v.Health = actionRequired
	case len(a.Details) > 0 || a.ShardsFullyReplicated < a.ShardsTotal:
		v.Health = unsettled
	}
	if v.Health == unsettled && len(a.Details) == 0 {
		v.Findings = append(v.Findings, issueView{What: fmt.Sprintf("%d of %s at the target of %s; replicas are being added to the others",
			a.ShardsFullyReplicated, plural.Of(a.ShardsTotal, "shard"), plural.Of(a.ReplicasWanted, "replica"))})
	}
	return v
}

func (v healthView) show(out io.Writer) {
	fmt.Fprintln(out, strings.Replace(v.Health, actionRequired, "action required", 1))
	todo := 0
	for _, f := range v.Findings {
		fmt.Fprintln(out, "! "+f.What)
		if f.Todo != "" {
			todo++
			fmt.Fprintln(out, "  to do: "+f.Todo)
		}
	}
	if todo == 0 {
		fmt.Fprintln(out, "nothing to do")
	}
	for _, w := range v.Warnings {
		fmt.Fprintf(out, "warning: %s\n  advice: %s\n", w.What, w.Todo)
	}
}
