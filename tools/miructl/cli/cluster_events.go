package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newClusterEvents(e *env) *cobra.Command {
	var since time.Duration
	c := &cobra.Command{
		Use:   "events",
		Short: "List the health entries and operations of the last days",
		Long: `List the health entries and operations of the last days, the changes of settings, quotas and stores,
and the elections of the placement drivers.

Those that still last come first, and then the others by their end, latest first. An entry that keeps returning takes one
line, and so does a scheduler's series of operations. A ~ marks an end that fell into a change of the drivers' leader.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().ListEvents(ctx)
				if err != nil {
					return e.Explain(err)
				}
				if since > 0 {
					oldest := time.Now().Add(-since).UnixMilli()
					answer.Events = slices.DeleteFunc(answer.Events, func(event *pdpb.Event) bool { return event.EndedMs != 0 && event.EndedMs < oldest })
				}
				view := eventsView(adminview.EventsOf(answer))
				return e.show(cmd, view, view.show)
			})
		},
	}
	c.Flags().Var((*spanFlag)(&since), "since", "leave out the events that ended longer ago than this, such as 12h or 2d")
	return c
}

type eventsView adminview.Events

func (v eventsView) show(out io.Writer) {
	var rows []table.Row
	for _, event := range v.Events {
		ended, eventType, what := event.Ended, event.Type, event.What
		if ended == "" {
			ended = "ongoing"
		} else if event.EndEstimated {
			ended = "~" + ended
		}
		if event.Outage {
			eventType = "outage"
		}
		if event.Remark != "" {
			what += "; " + event.Remark
		}
		rows = append(rows, table.Row{event.Began, ended, eventType, what})
	}
	if len(rows) == 0 {
		fmt.Fprintln(out, "No events.")
	} else {
		grid(out, table.Row{"began", "ended", "type", "what"}, rows)
	}
}
