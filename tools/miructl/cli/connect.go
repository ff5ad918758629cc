package cli

import (
	"context"
	"errors"
	"fmt"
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
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	pd, err := e.findPD(ctx)
	if err != nil {
		return err
	}
	defer pd.Close()
	return fn(ctx, pd)
}

// findTimeout bounds the first contact with the cluster. It is short, because often
// no server runs at all, and grows with --timeout for slow links.
func (e *env) findTimeout() time.Duration { return max(3*time.Second, e.timeout/3) }

// findPD opens a client of the placement drivers.
func (e *env) findPD(ctx context.Context) (*pdclient.Client, error) {
	user, err := e.credentials()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, e.findTimeout())
	defer cancel()
	credentials, err := e.tls.Client()
	if err != nil {
		return nil, err
	}
	pd, err := pdclient.Find(ctx, e.endpoints, pdclient.Options{Cluster: e.clusterID(), Credentials: credentials, Dial: e.dial, User: user.User, Secret: user.Secret})
	if err != nil {
		return nil, e.explain(err)
	}
	e.found = true
	e.cluster.CompareAndSwap(0, uint64(pd.Cluster()))
	return pd, nil
}

func (e *env) clusterID() ident.ClusterID { return ident.ClusterID(e.cluster.Load()) }

// findRouters returns the cluster's ID and the routers to use. It needs no placement driver if a
// router is among the endpoints.
// The ID is the one that names the cluster in backups.
func (e *env) findRouters(ctx context.Context) (ident.ClusterID, []string, error) {
	ctx, cancel := context.WithTimeout(ctx, min(e.findTimeout(), e.timeout))
	defer cancel()
	credentials, err := e.tls.Client()
	if err != nil {
		return 0, nil, err
	}
	ids, routers, err := pdclient.FindRouters(ctx, e.endpoints, pdclient.Options{Cluster: e.clusterID(), Credentials: credentials, Dial: e.dial})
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

// explain adds a remedy to a connection error.
func (e *env) explain(err error) error {
	if pdclient.Refused(err) || errors.Is(err, context.Canceled) {
		return err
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
