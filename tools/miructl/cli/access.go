package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// changedView is the result of a change of users, roles or quotas.
type changedView struct {
	Result string `json:"result"`
	// Secret is a generated password or token.
	Secret string `json:"secret,omitempty"`
	// APIServerFlags connect a Kubernetes API server to a new etcd.
	APIServerFlags []string `json:"kube_apiserver_flags,omitempty"`
}

// enforcedView is the output of a command that has changed the access policy. It lists the routers that have not
// confirmed the change, and so may not enforce it yet.
type enforcedView struct {
	changedView
	Unconfirmed []unconfirmedView `json:"unconfirmed_routers,omitempty"`
}

type unconfirmedView struct {
	Addr string `json:"addr"`
	Why  string `json:"why"`
}

// editAccess changes the access policy and prints the result.
func (e *env) editAccess(cmd *cobra.Command, result string, edit func(*pdpb.AccessPolicy) error) error {
	return e.editWithSecret(cmd, changedView{Result: result}, edit)
}

// editWithSecret applies an edit to the cluster's access policy, and prints the result. The result may include a
// newly generated password or token. That secret is printed even if the outcome of the change is unknown.
func (e *env) editWithSecret(cmd *cobra.Command, view changedView, edit func(*pdpb.AccessPolicy) error) error {
	return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		var changesCache bool
		var openNote string
		changed, err := e.ChangeAccess(ctx, pd, func(p *pdpb.AccessPolicy) error {
			before := proto.CloneOf(p)
			err := edit(p)
			openNote, changesCache = noteWhileOpen(before, p), changesQuotaOfCache(before, p)
			return err
		})
		if err != nil {
			return e.showSecretIfUncertain(cmd, view, err)
		}
		if changesCache && len(changed.Unconfirmed) > 0 {
			defer warnf(cmd, "such a router may go on deleting keys by the former quota, in stores that cannot reach the placement driver either")
		}
		if openNote != "" {
			defer cmd.PrintErrln(openNote)
		}
		return e.showChanged(cmd, view, changed.Unconfirmed)
	})
}

// showSecretIfUncertain prints a newly generated password or token if the request to set it has an unknown outcome.
// The request may have taken effect, and the user would then be locked out without that secret. The function passes
// on the request's error in any case.
func (e *env) showSecretIfUncertain(cmd *cobra.Command, view changedView, err error) error {
	if (view.Secret == "" && view.APIServerFlags == nil) || !exit.IsUncertain(err) {
		return err
	}
	view.Result = "the outcome is unknown, so try the new secret"
	return errors.Join(err, e.showChanged(cmd, view, nil))
}

// noteWhileOpen says what an edit of users or roles does while authentication is off, or else nothing.
func noteWhileOpen(before, after *pdpb.AccessPolicy) string {
	if !awaitsEnabling(before, after) {
		return ""
	}
	for _, u := range after.Users {
		inNamespace := u.Namespace != "" || slices.ContainsFunc(u.Tokens, func(t *pdpb.Secret) bool { return t.Namespace != "" })
		if inNamespace && !proto.Equal(u, access.Find(before.Users, u.Name)) {
			return "The credentials of a namespace select it already. " +
				"Until `miructl auth enable`, roles are not checked, and a client without credentials reaches every key."
		}
	}
	return "Users and roles have no effect until `miructl auth enable`."
}

// awaitsEnabling reports whether an edit changes users or roles while authentication is off. A change of the
// cluster's quota does not count, because a quota applies even without authentication.
func awaitsEnabling(before, after *pdpb.AccessPolicy) bool {
	sameUsers := proto.Equal(&pdpb.AccessPolicy{Users: before.Users, Roles: before.Roles}, &pdpb.AccessPolicy{Users: after.Users, Roles: after.Roles})
	return !before.Enabled && !after.Enabled && len(after.Users) > 0 && !sameUsers
}

// setOwnPassword replaces the caller's passwords and prints the result.
func (e *env) setOwnPassword(cmd *cobra.Command, view changedView, password *pdpb.Secret) error {
	return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
		// Log in first with WhoAmI, which is safe to retry. The first request with a password is slow, because the
		// router and the placement driver each hash the password to check it. On a busy machine, that delay could
		// make SetPassword time out with an unknown outcome.
		if _, err := pd.WhoAmI(ctx); err != nil {
			return e.Explain(err)
		}
		changed, err := pd.SetPassword(ctx, password)
		if err != nil {
			return e.showSecretIfUncertain(cmd, view, admin.ExplainSentChange(err))
		}
		return e.showChanged(cmd, view, changed.Unconfirmed)
	})
}

// showChanged prints the result of a change of the access policy. In text output, a generated secret is the only
// thing on standard output, so that the secret can be redirected to a file.
func (e *env) showChanged(cmd *cobra.Command, changed changedView, unconfirmed []*pdpb.UnconfirmedRouter) error {
	view := enforcedView{changedView: changed}
	for _, r := range unconfirmed {
		view.Unconfirmed = append(view.Unconfirmed, unconfirmedView{r.Addr, r.Why})
		cmd.PrintErrf("warning: router %s has not confirmed the change and may not enforce it: %s; see miructl cluster health\n", r.Addr, r.Why)
	}
	return e.show(cmd, view, func(out io.Writer) {
		switch {
		case view.APIServerFlags != nil:
			cmd.PrintErrln(view.Result + "; give these flags to kube-apiserver")
			fmt.Fprintln(out, shellWords(view.APIServerFlags))
		case view.Secret != "":
			cmd.PrintErrln(view.Result + "; the secret is shown only once")
			fmt.Fprintln(out, view.Secret)
		default:
			fmt.Fprintln(out, view.Result)
		}
	})
}

// readAccess builds a subcommand that fetches the access policy, and lets the callback print it.
func (e *env) readAccess(use, short string, show func(*cobra.Command, *pdpb.AccessPolicy) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				p, err := pd.GetAccess(ctx)
				if err != nil {
					return e.Explain(err)
				}
				return show(cmd, p)
			})
		},
	}
}

// onUser returns a function that finds the named user in an access policy, and passes that user to the callback. The
// function fails if the user does not exist.
func onUser(name string, edit func(*pdpb.User) error) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		u := access.Find(p.Users, name)
		if u == nil {
			return admin.NoSuch("user", name)
		}
		return edit(u)
	}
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
