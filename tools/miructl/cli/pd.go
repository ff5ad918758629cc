package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newPD(e *env) *cobra.Command {
	remove := &cobra.Command{
		Use: "remove NAME", Short: "Remove a placement driver, unless the others would have no quorum", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.removeDriver(cmd, &pdpb.RemoveDriverRequest{Name: args[0]})
		},
	}
	replace := &cobra.Command{
		Use: "replace NAME", Short: "Remove a stopped placement driver, and show how to start its replacement", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.removeDriver(cmd, &pdpb.RemoveDriverRequest{Name: args[0], Replace: true})
		},
	}
	return group("pd", "Remove, replace and recover placement drivers", remove, replace, newPDRecover(e))
}

type removedDriverView struct {
	Removed   string   `json:"removed"`
	Remaining []string `json:"remaining"`
	Join      []string `json:"join"`
}

func (e *env) removeDriver(cmd *cobra.Command, request *pdpb.RemoveDriverRequest) error {
	return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		resp, err := pd.Placement().RemoveDriver(ctx, request)
		if err != nil {
			return e.Explain(err)
		}
		return e.show(cmd, removedDriverView{request.Name, resp.Remaining, resp.Join}, func(out io.Writer) {
			fmt.Fprintf(out, "removed %s; the cluster has %s\n", request.Name, strings.Join(resp.Remaining, ", "))
			if request.Replace {
				fmt.Fprintf(out, "Start its replacement with an empty directory and all drivers in --initial-cluster, or with --initial-cluster= --join=%s\n",
					strings.Join(resp.Join, ","))
			}
		})
	})
}
