package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newConfig(e *env) *cobra.Command {
	get := &cobra.Command{
		Use: "get [NAME]", Aliases: []string{"ls"}, Short: "Show the settings of the cluster, or one of them", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().GetConfig(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := configView{Settings: []settingView{}}
				for _, s := range answer.Settings {
					if len(args) == 0 || args[0] == s.Name {
						view.Settings = append(view.Settings, settingView{s.Name, s.Value, s.DefaultValue, s.About})
					}
				}
				if len(view.Settings) == 0 {
					return exit.Negative(fmt.Errorf("there is no setting %q: miructl config get lists them", args[0]))
				}
				return e.show(cmd, view, view.show)
			})
		},
	}
	return group("config", "Get and set dynamic cluster settings", get, newConfigSet(e))
}

func newConfigSet(e *env) *cobra.Command {
	var dry, yes bool
	set := &cobra.Command{
		Use: "set NAME VALUE", Short: "Change a setting; an empty VALUE means the default", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &pdpb.SetConfigRequest{Name: args[0], Value: args[1]}
			consequence, words := admin.RiskOf(req)
			req.Confirmed = consequence != "" && (dry || yes || !e.isHarmless(cmd.Context(), req))
			if req.Confirmed && !dry && !yes {
				if err := confirmRisk(cmd, consequence, words); err != nil {
					return err
				}
			}
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				if dry {
					return e.planSetting(ctx, cmd, pd, req)
				}
				answer, err := pd.Placement().ChangeSetting(ctx, req)
				if err != nil {
					return e.Explain(err)
				}
				if len(answer.Statement) == 0 {
					return e.showStatement(cmd, req.Name+" is now "+cmp.Or(req.Value, "its default"))
				}
				return e.showStatement(cmd, answer.Statement...)
			})
		},
	}
	set.Flags().BoolVar(&dry, "dry-run", false, "only show what would move, and the balance before and after")
	set.Flags().BoolVar(&yes, "yes", false,
		"do not ask before setting placement.replicas to 1, txn.sync to off, or a durability that can lose writes")
	return set
}

// isHarmless reports whether a normally risky change of a setting is safe in this cluster, so that the user need not
// confirm it. That holds for a change of raft.log or wal.sync by which the cluster loses no protection against power failures.
func (e *env) isHarmless(ctx context.Context, req *pdpb.SetConfigRequest) (is bool) {
	durability, isDurability := pdpb.LookupDurabilitySetting(req.Name)
	if !isDurability {
		return false
	}
	err := e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		answer, err := pd.Placement().GetConfig(ctx)
		is = addsNoLoss(answer.GetSettings(), durability, req.Value)
		return err
	})
	// If the settings could not be read, assume that the change is risky. The error need not be returned, because the
	// request for the change will fail in the same way.
	return err == nil && is
}

// addsNoLoss reports whether a durability setting can be changed without a new risk of data loss. That is true if the
// new settings protect against a power failure, or if the old settings did not protect against one either.
func addsNoLoss(settings []*pdpb.Setting, changed pdpb.DurabilitySetting, value string) bool {
	before := &metapb.Durability{}
	for _, s := range settings {
		if known, ok := pdpb.LookupDurabilitySetting(s.Name); ok && known.Set(before, s.Value) != nil {
			// Assume a risk if the setting's current value cannot be parsed. The value may come from a later release.
			return false
		}
	}
	after, err := changed.With(before, value)
	return err == nil && (after.SurvivesPowerFailure() || !before.SurvivesPowerFailure())
}

// planSetting shows the moves that balancing would make if a setting had the given value.
func (e *env) planSetting(ctx context.Context, cmd *cobra.Command, pd *pdclient.Client, s *pdpb.SetConfigRequest) error {
	plan, err := pd.Placement().PlanBalance(ctx, &pdpb.PlanBalanceRequest{Supposed: s})
	if err != nil {
		return e.Explain(err)
	}
	view := viewPlan(plan)
	return e.show(cmd, view, view.show)
}

type configView struct {
	Settings []settingView `json:"settings"`
}

type settingView struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Default string `json:"default"`
	About   string `json:"about"`
}

func (v configView) show(out io.Writer) {
	var rows []table.Row
	for _, s := range v.Settings {
		value := s.Value
		if value != s.Default {
			value += "  (default " + s.Default + ")"
		}
		rows = append(rows, table.Row{s.Name, value, s.About})
	}
	grid(out, table.Row{"name", "value", "what it is"}, rows)
}
