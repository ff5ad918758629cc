package playground

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// demoName is the name of the sample namespace and of its user account. The account has a random token, because a
// well-known password would be a security hole if authentication were enabled later.
const demoName = "demo"

// demoPatience bounds the wait until the cluster accepts the creation of the sample namespace.
const demoPatience = 10 * time.Second

func (p plan) demoTokenFile() string { return filepath.Join(p.dir, demoName+".token") }

// prepareDemo creates a sample namespace and user, both named "demo", unless that name is taken. Afterwards p.hasDemo
// says whether the namespace is usable. There is no demo in an ephemeral playground, which is meant for automated use.
func (p *Playground) prepareDemo(ctx context.Context, pd *pdclient.Client) error {
	if p.config.Ephemeral {
		return nil
	}
	policy, err := pd.GetAccess(ctx)
	if err != nil {
		return err
	}
	if hasDemoName(policy) {
		p.hasDemo = p.tokenLeadsToDemo(ctx, pd)
		return nil
	}
	if p.reused && policy.GetEnabled() {
		return nil // A restart must not add a login to a protected cluster.
	}
	if err := awaitNamespaces(ctx, pd); err != nil {
		return err
	}
	if err := p.createDemo(ctx, pd); err != nil {
		return err
	}
	p.hasDemo = true
	return nil
}

func hasDemoName(policy *pdpb.AccessPolicy) bool {
	return access.Find(policy.GetNamespaces(), demoName) != nil || access.Find(policy.GetUsers(), demoName) != nil
}

// awaitNamespaces waits until namespaces can be created. The cluster allows that only after a router has checked that
// no existing key uses a prefix reserved for namespaces.
func awaitNamespaces(ctx context.Context, pd *pdclient.Client) error {
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		listed, err := pd.ListNamespaces(ctx)
		if err == nil && listed.Obstacle != "" {
			err = errors.New(listed.Obstacle)
		}
		return struct{}{}, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(50*time.Millisecond)), backoff.WithMaxElapsedTime(demoPatience))
	if errors.Is(err, backoff.ErrMaxElapsedTime) {
		return backoff.AsRetryError(err).LastErr
	}
	return err
}

func (p *Playground) tokenLeadsToDemo(ctx context.Context, pd *pdclient.Client) bool {
	token, err := access.ReadSecretFile(p.plan.demoTokenFile())
	if err != nil {
		return false
	}
	// Fetch the access policy with ExportAccess, which includes the tokens' hashes. Authenticate needs those to check
	// the token.
	policy, err := pd.ExportAccess(ctx)
	if err != nil {
		return false
	}
	_, err = access.NewAuthenticator().Authenticate(ctx, access.Compile(policy), access.Credentials{User: demoName, Secret: token}, time.Now())
	return err == nil && access.Find(policy.Users, demoName).GetNamespace() == demoName
}

// createDemo creates the sample namespace and its user. It writes the user's token to a file first, so that a crash
// cannot leave a user whose token is lost.
func (p *Playground) createDemo(ctx context.Context, pd *pdclient.Client) error {
	token, secret := access.NewToken("playground")
	if err := os.Remove(p.plan.demoTokenFile()); err != nil && !os.IsNotExist(err) {
		return err
	}
	if err := access.CreateSecretFile(p.plan.demoTokenFile(), token); err != nil {
		return err
	}
	_, err := pd.EditAccess(ctx, admin.AddNamespaceWithUser(&pdpb.Namespace{Name: demoName}, secret))
	return err
}
