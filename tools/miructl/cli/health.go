package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newHealth(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "health",
		Short: "Check the cluster's health and list required actions",
		Long: `Check the cluster's health and list required actions. Exit code 6: action is
required, or some keys cannot be read or written. Transient issues are listed
with exit code 0, and so are commands that are refused at a limit, notes, and
warnings about an open cluster.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ClusterStatus(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := healthView(adminview.HealthOf(answer))
				if err := e.show(cmd, view, view.show); err != nil {
					return err
				}
				if view.Health == adminview.Unavailable || view.Health == adminview.ActionRequired {
					return exit.Silent(exit.Negative(errors.New(view.Health)))
				}
				return nil
			})
		},
	}
}

type healthView adminview.Health

func (v healthView) show(out io.Writer) {
	fmt.Fprintln(out, adminview.Health(v).Title())
	issues, notes := adminview.Health(v).Shown()
	todo := 0
	for _, f := range issues {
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
	for _, n := range notes {
		fmt.Fprintln(out, "note: "+n.What)
		if n.Todo != "" {
			fmt.Fprintln(out, "  advice: "+n.Todo)
		}
	}
}
