package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// changedView is the result of a change of users, roles or quotas.
type changedView struct {
	Result string `json:"result"`
	// Secret is a generated password or token.
	Secret string `json:"secret,omitempty"`
}

// editAccess changes the access policy and prints the result.
func (e *env) editAccess(cmd *cobra.Command, result string, edit func(*pdpb.AccessPolicy) error) error {
	return e.editWithSecret(cmd, changedView{Result: result}, edit)
}

// editWithSecret is editAccess for a change that may have generated a secret.
func (e *env) editWithSecret(cmd *cobra.Command, view changedView, edit func(*pdpb.AccessPolicy) error) error {
	return e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		var invalid error
		var sent, staysOpen bool
		_, err := pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) error {
			wasEnabled := p.Enabled
			invalid = edit(p)
			sent, staysOpen = true, !wasEnabled && !p.Enabled && len(p.Users) > 0
			return invalid
		})
		switch {
		case invalid != nil:
			return invalid
		case err != nil && sent && !pdclient.Refused(err):
			return uncertain{fmt.Errorf("the change may or may not have been made: %w", err)}
		case err != nil:
			return e.explain(err)
		case staysOpen:
			defer cmd.PrintErrln("Users and roles have no effect until `miructl auth enable`.")
		}
		return e.showChanged(cmd, view)
	})
}

// showChanged prints a secret alone on standard output, so that it can be redirected to a file.
func (e *env) showChanged(cmd *cobra.Command, view changedView) error {
	return e.show(cmd, view, func(out io.Writer) {
		if view.Secret == "" {
			fmt.Fprintln(out, view.Result)
			return
		}
		cmd.PrintErrln(view.Result + "; the secret is shown only once")
		fmt.Fprintln(out, view.Secret)
	})
}

// readAccess returns a command that shows a part of the access policy.
func (e *env) readAccess(use, short string, show func(*cobra.Command, *pdpb.AccessPolicy) error) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.askPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				p, err := pd.GetAccess(ctx)
				if err != nil {
					return e.explain(err)
				}
				return show(cmd, p)
			})
		},
	}
	if use == "ls" {
		cmd.Aliases = []string{"list"}
	}
	return cmd
}

// onUser turns an edit of an existing user into an edit of the policy.
func onUser(name string, edit func(*pdpb.User) error) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		u := access.Find(p.Users, name)
		if u == nil {
			return noSuch("user", name)
		}
		return edit(u)
	}
}

func noSuch(kind, name string) error {
	return negative{fmt.Errorf("%s %q does not exist: see miructl %[1]s ls", kind, name)}
}

// remove deletes the items that match, and reports whether there were any.
func remove[T any](list *[]T, match func(T) bool) bool {
	before := len(*list)
	*list = slices.DeleteFunc(*list, match)
	return len(*list) < before
}

// union returns the sorted names of both lists, each once.
func union(a []string, b ...string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
