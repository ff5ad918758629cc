package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newScheduler(e *env) *cobra.Command {
	ls := &cobra.Command{
		Use: "ls", Short: "List the schedulers and what each is for", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().ListSchedulers(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := viewSchedulers(answer)
				return e.show(cmd, view, view.show)
			})
		},
	}
	var pauseFor time.Duration
	pause := steerScheduler(e, "pause NAME", "Pause a scheduler; its running operations continue", func(name string) *pdpb.SteerSchedulerRequest {
		return &pdpb.SteerSchedulerRequest{Name: name, Pause: true, ForMs: uint64(pauseFor.Milliseconds())}
	})
	addDurationFlag(pause, &pauseFor, "resume automatically after this duration (default never)")
	resume := steerScheduler(e, "resume NAME", "Resume a paused scheduler", func(name string) *pdpb.SteerSchedulerRequest {
		return &pdpb.SteerSchedulerRequest{Name: name}
	})
	why := &cobra.Command{
		Use: "why (shard | store) ID", Short: "Explain placement decisions for a shard or a store",
		Args: cobra.ExactArgs(2), ValidArgs: []string{"shard", "store"},
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := idOf(args[1], args[0])
			if err != nil {
				return err
			}
			req := &pdpb.WhyRequest{}
			switch args[0] {
			case "shard":
				req.Shard = id
			case "store":
				req.Store = id
			default:
				return exit.Misuse(fmt.Errorf("%q: ask about a shard or a store", args[0]))
			}
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().Why(ctx, req)
				if err != nil {
					return e.Explain(err)
				}
				view := whyView(adminview.WhyOf(answer))
				return e.show(cmd, view, view.show)
			})
		},
	}
	return group("scheduler", "Inspect and control replica placement", ls, pause, resume, why)
}

// newHalt returns the command `halt`, which pauses all schedulers at once. The command from newUnhalt resumes them.
func newHalt(e *env) *cobra.Command {
	var pauseFor time.Duration
	c := steerScheduler(e, "halt", "Halt all schedulers, including repair", func(string) *pdpb.SteerSchedulerRequest {
		return &pdpb.SteerSchedulerRequest{Pause: true, ForMs: uint64(pauseFor.Milliseconds())}
	})
	addDurationFlag(c, &pauseFor, "end the halt automatically after this duration (default never)")
	return c
}

func newUnhalt(e *env) *cobra.Command {
	return steerScheduler(e, "unhalt", "Resume scheduling after a halt", func(string) *pdpb.SteerSchedulerRequest {
		return &pdpb.SteerSchedulerRequest{}
	})
}

// addDurationFlag adds --for, which says how long schedulers stay paused. It rejects durations below one second. They
// are too short to be useful, and could be rounded to zero, which means an endless pause.
func addDurationFlag(c *cobra.Command, after *time.Duration, about string) {
	c.Flags().DurationVar(after, "for", 0, about)
	c.PreRunE = func(*cobra.Command, []string) error {
		if c.Flags().Changed("for") && *after < time.Second {
			return exit.Misuse(fmt.Errorf("--for %v: at least 1s; without it the pause has no end", *after))
		}
		return nil
	}
}

func steerScheduler(e *env, use, short string, request func(name string) *pdpb.SteerSchedulerRequest) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short}
	c.Args = cobra.NoArgs
	if c.Name() != use {
		c.Args = cobra.ExactArgs(1)
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		var name string
		if len(args) == 1 {
			name = args[0]
		}
		return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
			req := request(name)
			if err := pd.Placement().SteerScheduler(ctx, req); err != nil {
				return e.Explain(err)
			}
			return e.showStatement(cmd, confirmSchedulerChange(req))
		})
	}
	return c
}

func confirmSchedulerChange(req *pdpb.SteerSchedulerRequest) string {
	paused, resumed, undo := "all schedulers are halted", "the schedulers are no longer halted", "unhalt"
	if req.Name != "" {
		subject := "the scheduler " + req.Name
		paused, resumed, undo = subject+" is paused", subject+" is no longer paused", "scheduler resume "+req.Name
	}
	switch {
	case !req.Pause:
		return resumed
	case req.ForMs > 0:
		return fmt.Sprintf("%s for %v", paused, time.Duration(req.ForMs)*time.Millisecond)
	}
	return paused + " until `miructl " + undo + "`"
}

type schedulersView struct {
	Halted     string          `json:"halted,omitempty"`
	Schedulers []schedulerView `json:"schedulers"`
}

type schedulerView struct {
	Name        string `json:"name"`
	About       string `json:"about"`
	Paused      bool   `json:"paused"`
	PausedUntil string `json:"paused_until,omitempty"`
	Running     uint32 `json:"running"`
}

func viewSchedulers(a *pdpb.ListSchedulersResponse) schedulersView {
	v := schedulersView{Halted: a.Halted, Schedulers: []schedulerView{}}
	for _, s := range a.Schedulers {
		v.Schedulers = append(v.Schedulers, schedulerView{s.Name, s.About, s.Paused, adminview.Clock(s.PausedUntilMs), s.Running})
	}
	return v
}

func (v schedulersView) show(out io.Writer) {
	if v.Halted != "" {
		fmt.Fprintf(out, "Nothing is planned: %s.\n\n", v.Halted)
	}
	var rows []table.Row
	for _, s := range v.Schedulers {
		state := "plans"
		if s.Paused {
			state = "paused"
		} else if v.Halted != "" {
			state = "halted"
		}
		if s.PausedUntil != "" {
			state += " until " + s.PausedUntil
		}
		rows = append(rows, table.Row{s.Name, state, s.Running, s.About})
	}
	grid(out, table.Row{"name", "state", "operations", "what for"}, rows, "operations")
}

type whyView adminview.Why

func (v whyView) show(out io.Writer) {
	last := ""
	for _, r := range v.Remarks {
		if r.Scheduler != last {
			last = r.Scheduler
			fmt.Fprintf(out, "%s\n", r.Scheduler)
		}
		fmt.Fprintf(out, "  %s\n", r.Text)
		for _, c := range r.Candidates {
			if c.Filter == "" {
				fmt.Fprintf(out, "    store %d may\n", c.Store)
				continue
			}
			fmt.Fprintf(out, "    store %d no (%s): %s\n", c.Store, c.Filter, c.Why)
		}
	}
}
