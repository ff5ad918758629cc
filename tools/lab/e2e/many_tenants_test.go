package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

// Each tenant has a namespace, a user and a connection. Every second one is an etcd, with a watch and a lease that it renews.
func TestEndToEndThreeStoresServeAThousandTenants(t *testing.T) {
	skipIfShort(t)
	const tenants, singly, rounds = 1000, 10, 20
	c := startEtcdTenantCluster(t, 3, 16)
	c.admin("namespace rm first --yes")
	c.logIdleCost("without tenants")

	began := time.Now()
	tokens := c.addTenantsAtOnce(tenants - singly)
	t.Logf("adding %d tenants at once took %v", len(tokens), time.Since(began))
	began = time.Now()
	for n := len(tokens); n < tenants; n++ {
		tokens = append(tokens, strings.TrimSpace(c.admin(fmt.Sprintf("namespace create %s --with-user --etcd=%t", tenantName(n), isEtcdTenant(n)))))
	}
	t.Logf("miructl took %v for each further one", time.Since(began)/singly)

	roundTrips := make([]roundTrip, tenants)
	for n, token := range tokens {
		if isEtcdTenant(n) {
			roundTrips[n] = c.connectEtcdTenant(tenantName(n), token)
		} else {
			roundTrips[n] = c.connectTenant(token)
		}
	}
	t.Log("all tenants are connected")

	var all sync.WaitGroup
	took, began := make([]time.Duration, tenants), time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for n, run := range roundTrips {
		all.Go(func() {
			for round := range rounds {
				want := fmt.Sprint(n, "/", round)
				if got, err := run(ctx, want); err != nil || got != want {
					t.Errorf("tenant %d writes %q and reads %q: %v", n, want, got, err)
					return
				}
			}
			took[n] = time.Since(began)
		})
	}
	all.Wait()
	t.Logf("the tenants took %v to %v for %d writes and reads each", slices.Min(took), slices.Max(took), rounds)
	t.Log(c.admin("top --limit 3"))
	t.Log(c.admin("cluster health"))
	c.logIdleCost("with all tenants")
}

func tenantName(n int) string { return fmt.Sprint("tenant-", n) }
func isEtcdTenant(n int) bool { return n%2 == 0 }

// addTenantsAtOnce does in one change of the policy what `miructl namespace create --with-user` does for one tenant.
func (c etcdTenantCluster) addTenantsAtOnce(count int) (tokens []string) {
	ctx, secured := c.t.Context(), credentials.NewTLS(c.config(c.ca.Anonymous()))
	kv, err := client.Open(ctx, c.router.addr, client.Options{User: "admin", Password: "secret", Credentials: secured})
	c.must(err)
	defer kv.Close()
	var secrets []*pdpb.Secret
	for n := range count {
		token, secret := access.NewToken("first")
		tokens, secrets = append(tokens, token), append(secrets, secret)
		if isEtcdTenant(n) {
			_, err := kv.SetEtcd(ctx, &kvpb.SetEtcdRequest{Namespace: tenantName(n), Create: true})
			c.must(err)
		}
	}
	pd, err := pdclient.Open([]string{c.pd.addr}, pdclient.Options{User: "admin", Secret: "secret", Credentials: secured})
	c.must(err)
	defer pd.Close()
	_, err = pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) (err error) {
		for n, secret := range secrets {
			namespace := &pdpb.Namespace{Name: tenantName(n), Etcd: isEtcdTenant(n)}
			if namespace.Etcd {
				namespace.Quota = access.NewEtcdQuota()
			}
			err = errors.Join(err, admin.AddNamespaceWithUser(namespace, secret)(p))
		}
		return err
	})
	c.must(err)
	return tokens
}

// roundTrip writes a value to the key that all tenants use, and reads it.
type roundTrip func(ctx context.Context, value string) (read string, _ error)

func (c etcdTenantCluster) connectTenant(token string) roundTrip {
	kv, err := client.Open(c.t.Context(), c.router.addr, client.Options{Token: token, Credentials: credentials.NewTLS(c.config(c.ca.Anonymous()))})
	c.must(err)
	c.t.Cleanup(func() { kv.Close() })
	return func(ctx context.Context, value string) (string, error) {
		if _, err := kv.Put(ctx, []byte("k"), []byte(value)); err != nil {
			return "", err
		}
		record, _, err := kv.Get(ctx, []byte("k"))
		return string(record.Value), err
	}
}

func (c etcdTenantCluster) connectEtcdTenant(name, token string) roundTrip {
	etcd, err := clientv3.New(clientv3.Config{
		Endpoints: []string{c.router.flagValue("--etcd-addr")}, TLS: c.config(c.ca.Anonymous()), Username: name, Password: token, Logger: zap.NewNop(),
	})
	c.must(err)
	c.t.Cleanup(func() { etcd.Close() })
	lease, err := etcd.Grant(c.t.Context(), 30)
	c.must(err)
	_, err = etcd.KeepAlive(c.t.Context(), lease.ID)
	c.must(err)
	events := etcd.Watch(c.t.Context(), "k", clientv3.WithRev(1))
	return func(ctx context.Context, value string) (string, error) {
		if _, err := etcd.Put(ctx, "k", value, clientv3.WithLease(lease.ID)); err != nil {
			return "", err
		}
		select {
		case r := <-events:
			if len(r.Events) != 1 || string(r.Events[0].Kv.Value) != value {
				return "", fmt.Errorf("the watch gets %+v", r)
			}
		case <-ctx.Done():
			return "", fmt.Errorf("no event: %w", ctx.Err())
		}
		got, err := etcd.Get(ctx, "k")
		if err != nil || len(got.Kvs) == 0 {
			return "", err
		}
		return string(got.Kvs[0].Value), nil
	}
}

func (c etcdTenantCluster) logIdleCost(when string) {
	const period = 10 * time.Second
	var processes []usage.Process
	for _, p := range c.daemons() {
		processes = append(processes, usage.Process{Kind: p.spec.Name, PID: p.child.Pid()})
	}
	before, err := usage.Take(processes)
	c.must(err)
	time.Sleep(period) // the period that is measured
	after, err := usage.Take(processes)
	c.must(err)
	spent, err := usage.Between(before, after)
	c.must(err)
	for _, s := range spent {
		c.t.Logf("%s, the idle %s takes %d MiB and %.1f%% of a core", when, s.Kind, s.RSSBytes>>20, 100*s.CPU.Seconds()/period.Seconds())
	}
}
