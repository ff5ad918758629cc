package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Cluster says how one command reaches the cluster, and remembers which servers have answered. It holds no
// connection: AskPD and WithKV open a client for each call.
type Cluster struct {
	// Endpoints are addresses of routers or placement drivers.
	Endpoints []string
	// Timeout bounds one request.
	Timeout time.Duration
	TLS     tlsconfig.Files
	// Dial, if set, replaces the network to the placement drivers and routers. The simulator uses it.
	Dial dial.Func
	// Credentials returns the caller's login. It is called before each connection, and may prompt at the first call.
	Credentials func() (access.Credentials, error)
	// Selection is the namespace and database for commands such as `miructl kv get`. If it is nil, the credentials decide.
	Selection *plainkeys.Selection
	// FullKeys makes such commands use keys as they are stored, also with the credentials of a namespace.
	FullKeys bool
	// KeysFromUser says that the user names the keys. Other commands derive full keys from the namespace's layout.
	KeysFromUser bool
	// Warnings, if set, receives the log of the client that talks to the routers. The log tells the user when the
	// client is waiting for an outage to end.
	Warnings io.Writer
	// Requires says which older clusters the command refuses.
	Requires Requirement

	// found is set once the placement drivers are discovered.
	found bool
	// drivers holds the addresses of all placement drivers, once they have been discovered. A long-running command
	// can then go on even if the servers in c.Endpoints stop.
	drivers atomic.Pointer[[]string]
	// cluster is the ID of the first cluster that answered. The command refuses the servers of any other cluster,
	// such as a placement driver that has started again with an empty directory.
	cluster atomic.Uint64
	// statusChecked is set once a placement driver's answer has passed the check of Requires. statusAwaited is set once a
	// search for routers has waited for that answer.
	statusChecked, statusAwaited atomic.Bool
}

// AskPD calls fn with a client of the placement drivers.
func (c *Cluster) AskPD(ctx context.Context, fn func(context.Context, *pdclient.Client) error) error {
	// Get the credentials before the timeout starts, because this may prompt the user for a password.
	if _, err := c.Credentials(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.PDTimeout())
	defer cancel()
	pd, err := c.FindPD(ctx)
	if err != nil {
		return err
	}
	defer pd.Close()
	pd.SetTimeout(c.Timeout)
	return fn(ctx, pd)
}

// PDTimeout bounds a call of the placement drivers. It allows extra time in case a new one is taking over, and is at
// least c.Timeout, because the multiplication can overflow.
func (c *Cluster) PDTimeout() time.Duration { return max(c.Timeout, takeoverTimeouts*c.Timeout) }

// takeoverTimeouts, multiplied by --timeout, is how long a command waits for a new leader of the placement drivers.
// The election takes 5 s. If a store has died too, the new leader needs up to 15 s more before it is ready.
const takeoverTimeouts = 3

// TakingOver is the phase in which a newly elected placement driver waits for the stores to report to it.
const TakingOver = "taking over"

// FindTimeout returns the time limit for the first contact with the cluster. The limit is short, so that a command
// fails quickly if no server is running. On a slow link, the user can raise it with --timeout.
func (c *Cluster) FindTimeout() time.Duration { return max(3*time.Second, c.Timeout/3) }

// FindPD opens a client of the placement drivers.
func (c *Cluster) FindPD(ctx context.Context) (*pdclient.Client, error) {
	pd, err := c.discoverPD(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkStatus(ctx, pd); err != nil {
		pd.Close()
		return nil, err
	}
	return pd, nil
}

func (c *Cluster) discoverPD(ctx context.Context) (*pdclient.Client, error) {
	user, err := c.Credentials()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.FindTimeout(), c.Timeout))
	defer cancel()
	credentials, err := c.TLS.Client()
	if err != nil {
		return nil, err
	}
	endpoints := c.Endpoints
	if known := c.drivers.Load(); known != nil && len(endpoints) == 1 {
		endpoints = slices.Concat(endpoints, *known)
	}
	pd, err := pdclient.Find(ctx, endpoints, pdclient.Options{
		Cluster: c.clusterID(), Credentials: credentials, Dial: c.Dial, User: user.User, Secret: user.Secret,
	})
	if err != nil {
		return nil, c.Explain(err)
	}
	c.found = true
	c.drivers.Store(new(pd.Endpoints()))
	c.cluster.CompareAndSwap(0, uint64(pd.Cluster()))
	return pd, nil
}

func (c *Cluster) clusterID() ident.ClusterID { return ident.ClusterID(c.cluster.Load()) }

// WithKV connects a client to the routers, and passes it to the callback. The callback as a whole has no time limit.
// Each request is limited by --timeout, unless its context has its own deadline.
func (c *Cluster) WithKV(ctx context.Context, fn func(context.Context, *client.Client) error) error {
	if _, err := c.Credentials(); err != nil {
		return err
	}
	_, routers, err := c.FindRouters(ctx)
	if err != nil {
		return err
	}
	kv, err := c.OpenKV(ctx, routers...)
	if err != nil {
		return err
	}
	defer kv.Close()
	return fn(ctx, kv)
}

// OpenKV opens a client of the given routers.
func (c *Cluster) OpenKV(ctx context.Context, routers ...string) (*client.Client, error) {
	user, err := c.Credentials()
	if err != nil {
		return nil, err
	}
	credentials, err := c.TLS.Client()
	if err != nil {
		return nil, err
	}
	options := client.Options{Timeout: c.Timeout, Credentials: credentials, User: user.User, Password: user.Secret, FullKeys: c.FullKeys}
	// A token may be rotated while the command runs. So give the client a TokenSource, which fetches the current
	// token. Do this only if the login has no user name, because a TokenSource cannot supply one.
	if user.User == "" && access.IsToken(user.Secret) {
		options.Password = ""
		options.TokenSource = client.TokenFunc(func(context.Context) (string, error) {
			current, err := c.Credentials()
			return current.Secret, err
		})
	}
	if c.Selection != nil {
		options.Namespace, options.Database, options.PlainKeys = c.Selection.Namespace, c.Selection.Database, true
	}
	if c.Warnings != nil {
		options.Log = slog.New(slog.NewTextHandler(c.Warnings, nil))
	}
	if !c.KeysFromUser {
		ctx = plainkeys.WithAgent(ctx, plainkeys.DerivedAgent)
	}
	kv, err := client.Open(dial.NewContext(ctx, c.Dial), strings.Join(routers, ","), options)
	if errors.Is(err, client.ErrRefused) && !errors.Is(err, client.ErrTemporary) {
		return nil, err
	}
	if err != nil {
		return nil, exit.Unreachable(errors.New(dial.Explain(err.Error())))
	}
	return kv, nil
}

// FindRouters returns the cluster's ID and the addresses of its routers. The ID is the one that backups record. If
// c.Endpoints includes a router, no placement driver is needed.
func (c *Cluster) FindRouters(ctx context.Context) (ident.ClusterID, []string, error) {
	credentials, err := c.TLS.Client()
	if err != nil {
		return 0, nil, err
	}
	find := func() (pdclient.Routers, error) {
		ctx, cancel := context.WithTimeout(ctx, min(c.FindTimeout(), c.Timeout))
		defer cancel()
		return pdclient.FindRouters(ctx, c.Endpoints, pdclient.Options{Cluster: c.clusterID(), Credentials: credentials, Dial: c.Dial})
	}
	began := time.Now()
	found, err := find()
	for ctx.Err() == nil && c.expectsRouters(ctx, err, time.Since(began)) {
		found, err = find()
	}
	// A takeover ends as soon as all stores have reported to the new placement driver. The routers may need a moment
	// longer to notice that the old driver is gone, so search once more.
	if ctx.Err() == nil && errors.Is(err, pdclient.ErrNoRouter) {
		found, err = find()
	}
	switch {
	case err == nil:
		c.cluster.CompareAndSwap(0, uint64(found.Cluster))
		if err := c.checkBeforeKeys(ctx, found.Known); err != nil {
			return 0, nil, err
		}
		return found.Backup, found.Addrs, nil
	case errors.Is(err, pdclient.ErrNoRouter):
		return 0, nil, exit.Unreachable(errors.New("the cluster knows no router: start one with miruvor-router --pd HOST:PORT"))
	case pdclient.Answered(err):
		return 0, nil, fmt.Errorf("%w\nRunning routers keep serving without them: name one with --endpoints ROUTER:7400", c.Explain(err))
	}
	return 0, nil, c.Explain(err)
}

// HasNewRouter reports whether the cluster has a router that is not among the known addresses. It reports false if
// the cluster does not answer.
func (c *Cluster) HasNewRouter(ctx context.Context, known []string) bool {
	_, routers, err := c.FindRouters(ctx)
	return err == nil && slices.ContainsFunc(routers, func(addr string) bool { return !slices.Contains(known, addr) })
}

// expectsRouters reports whether a failed search for routers is worth repeating. That is the case for a limited time
// while a new placement driver is taking over.
func (c *Cluster) expectsRouters(ctx context.Context, failure error, waited time.Duration) (expected bool) {
	if pdclient.Answered(failure) {
		return waited < c.Timeout
	}
	if !errors.Is(failure, pdclient.ErrNoRouter) || waited/takeoverTimeouts >= c.Timeout {
		return false
	}
	// Another search for routers is worthwhile if a newly elected placement driver is still starting, or if the
	// driver now lists a router. Ignore an error from this query. The result then stays false, and the caller reports
	// the original failure.
	_ = c.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		expected = status.GetPhase() == TakingOver || len(status.GetRouters()) > 0
		return err
	})
	return expected
}

// WithoutDrivers is the remedy for placement drivers that have no majority.
const WithoutDrivers = `to do: start the stopped placement drivers, or repair the network between them. If they are lost for good, follow
  docs/operations/disasters.md#two-machines-of-three-are-lost if their machines are lost, or
  docs/operations/placement-driver.md#recover-from-the-stores if only their directories are`

// Explain adds a remedy to a connection error.
func (c *Cluster) Explain(err error) error {
	if pdclient.Refused(err) || errors.Is(err, context.Canceled) || errors.Is(err, level.ErrBelowFloor) {
		return err
	}
	if pdclient.TakingOver(err) {
		return exit.Unreachable(fmt.Errorf("a new leader of the placement drivers waits for the stores: try again, or raise --timeout. %w", err))
	}
	if pdclient.Answered(err) {
		return exit.Unreachable(fmt.Errorf("the placement drivers have no leader: is a majority of them running? %w\n%s", err, WithoutDrivers))
	}
	if c.found {
		return exit.Unreachable(fmt.Errorf("no placement driver answers; the rest of the cluster keeps serving: is miruvor-pd running? %w\n%s", err, WithoutDrivers))
	}
	return exit.Unreachable(fmt.Errorf("cannot reach the cluster at %s: is it running (miructl playground starts one), and is --endpoints right? %w",
		strings.Join(c.Endpoints, ", "), err))
}
