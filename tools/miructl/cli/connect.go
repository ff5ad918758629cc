package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
)

// askPD calls fn with a client of the placement drivers.
func (e *env) askPD(ctx context.Context, fn func(context.Context, *pdclient.Client) error) error {
	if _, err := e.credentials(); err != nil { // a prompt must not use up the timeout
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, max(e.timeout, takeoverTimeouts*e.timeout)) // the product may overflow
	defer cancel()
	pd, err := e.findPD(ctx)
	if err != nil {
		return err
	}
	defer pd.Close()
	pd.SetTimeout(e.timeout)
	return fn(ctx, pd)
}

// takeoverTimeouts is how many times --timeout a command waits while a new leader of the placement drivers asks
// for time. An election takes 5 s, and the leader then waits up to 15 s for a store that has died too.
const takeoverTimeouts = 3

// findTimeout bounds the first contact with the cluster. It is short, because often
// no server runs at all, and grows with --timeout for slow links.
func (e *env) findTimeout() time.Duration { return max(3*time.Second, e.timeout/3) }

// findPD opens a client of the placement drivers.
func (e *env) findPD(ctx context.Context) (*pdclient.Client, error) {
	user, err := e.credentials()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, min(e.findTimeout(), e.timeout))
	defer cancel()
	credentials, err := e.tls.Client()
	if err != nil {
		return nil, err
	}
	endpoints := e.endpoints
	if known := e.drivers.Load(); known != nil && len(endpoints) == 1 {
		endpoints = slices.Concat(endpoints, *known)
	}
	pd, err := pdclient.Find(ctx, endpoints, pdclient.Options{Cluster: e.clusterID(), Credentials: credentials, Dial: e.dial, User: user.User, Secret: user.Secret})
	if err != nil {
		return nil, e.explain(err)
	}
	e.found = true
	e.drivers.Store(new(pd.Endpoints()))
	e.cluster.CompareAndSwap(0, uint64(pd.Cluster()))
	return pd, nil
}

func (e *env) clusterID() ident.ClusterID { return ident.ClusterID(e.cluster.Load()) }

// findRouters returns the cluster's ID and the routers to use. It needs no placement driver if a
// router is among the endpoints.
// The ID is the one that names the cluster in backups.
func (e *env) findRouters(ctx context.Context) (ident.ClusterID, []string, error) {
	credentials, err := e.tls.Client()
	if err != nil {
		return 0, nil, err
	}
	find := func() (pdclient.ClusterIDs, []string, error) {
		ctx, cancel := context.WithTimeout(ctx, min(e.findTimeout(), e.timeout))
		defer cancel()
		return pdclient.FindRouters(ctx, e.endpoints, pdclient.Options{Cluster: e.clusterID(), Credentials: credentials, Dial: e.dial})
	}
	began := time.Now()
	ids, routers, err := find()
	for ctx.Err() == nil && e.expectsRouters(ctx, err, time.Since(began)) {
		ids, routers, err = find()
	}
	switch {
	case err == nil:
		e.cluster.CompareAndSwap(0, uint64(ids.Cluster))
		return ids.Backup, routers, nil
	case errors.Is(err, pdclient.ErrNoRouter):
		return 0, nil, unreachable{errors.New("the cluster knows no router: start one with miruvor-router --pd HOST:PORT")}
	case pdclient.Answered(err):
		return 0, nil, fmt.Errorf("%w\nRunning routers keep serving without them: name one with --endpoints ROUTER:7400", e.explain(err))
	}
	return 0, nil, e.explain(err)
}

// expectsRouters reports whether a search may have failed only because the leading placement driver is changing.
func (e *env) expectsRouters(ctx context.Context, failure error, waited time.Duration) (expected bool) {
	if pdclient.Answered(failure) {
		return waited < e.timeout
	}
	if !errors.Is(failure, pdclient.ErrNoRouter) || waited/takeoverTimeouts >= e.timeout {
		return false
	}
	// Without the status, the first failure stands.
	_ = e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		expected = status.GetPhase() == takingOver || len(status.GetRouters()) > 0
		return err
	})
	return expected
}

// explain adds a remedy to a connection error.
func (e *env) explain(err error) error {
	if pdclient.Refused(err) || errors.Is(err, context.Canceled) {
		return err
	}
	if pdclient.TakingOver(err) {
		return unreachable{fmt.Errorf("a new leader of the placement drivers waits for the stores: try again, or raise --timeout. %w", err)}
	}
	if pdclient.Answered(err) {
		return unreachable{fmt.Errorf("the placement drivers have no leader: is a majority of them running? %w", err)}
	}
	if e.found {
		return unreachable{fmt.Errorf("no placement driver answers; the rest of the cluster keeps serving: is miruvor-pd running? %w", err)}
	}
	return unreachable{fmt.Errorf("cannot reach the cluster at %s: is it running (miructl playground starts one), and is --endpoints right? %w",
		strings.Join(e.endpoints, ", "), err)}
}
