package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A tool may reach the cluster through a tunnel or a published port. The addresses that processes advertise then lead
// nowhere, or to another cluster. So the tool prefers the address that its user gave.

// Find opens a client for the placement drivers behind the given routers or placement drivers. The client sends its
// calls to the endpoint that answered first. It uses the drivers' advertised addresses only if that endpoint fails.
func Find(ctx context.Context, endpoints []string, o Options) (*Client, error) {
	var found contact
	err := explore(ctx, endpoints, o, func(c contact) error {
		found = c
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("discover the cluster at %v: %w", endpoints, err)
	}
	if len(found.Pds) == 0 {
		return nil, errors.New("no placement driver is known yet: is one running, and does it have a quorum?")
	}
	c, err := Open(append([]string{found.addr}, found.Pds...), o)
	if err != nil {
		return nil, err
	}
	if o.Secret != "" {
		// Allow the server time to hash the password. The wait for a connection stays short.
		c.options.CallTimeout = cmp.Or(o.CallTimeout, loginTimeout)
	}
	if found.isRouter {
		c.router = found.addr
	}
	c.Bind(ident.ClusterID(found.Cluster))
	return c, nil
}

// Endpoints returns the addresses with which the client was opened.
func (c *Client) Endpoints() []string { return slices.Clone(c.endpoints) }

// ErrNoRouter means that only placement drivers have answered, and that they know of no router.
var ErrNoRouter = errors.New("it lists no router")

// ClusterIDs identify a cluster. The two IDs differ if the cluster may be a clone of another; see
// pdpb.DiscoverResponse.
type ClusterIDs struct{ Cluster, Backup ident.ClusterID }

// FindRouters returns the cluster's IDs and the routers that a tool should use. If a router answers first, the result
// has the routers among the given endpoints. Otherwise it has the routers that a placement driver lists. FindRouters
// keeps asking until the context ends, because routers need a moment to attach to a new leader.
func FindRouters(ctx context.Context, endpoints []string, o Options) (ids ClusterIDs, addrs []string, err error) {
	answered := false
	err = explore(ctx, endpoints, o, func(found contact) error {
		answered = true
		ids = ClusterIDs{ident.ClusterID(found.Cluster), ident.ClusterID(cmp.Or(found.BackupId, found.Cluster))}
		addrs = found.routers(endpoints)
		switch {
		case len(addrs) > 0:
			return nil
		case ids.Cluster == 0: // only the leader knows the cluster's ID
			return NotLeader("", "it knows no leader, and so no router")
		}
		return ErrNoRouter
	})
	if err != nil && answered && !Answered(err) {
		err = ErrNoRouter
	}
	return ids, addrs, err
}

// contact is an endpoint that has answered, and what it knows of the cluster.
type contact struct {
	*pdpb.DiscoverResponse

	addr     string
	isRouter bool
}

// routers returns the addresses of the routers that a tool with these endpoints should use.
func (c contact) routers(given []string) (addrs []string) {
	if c.isRouter {
		addrs = append(addrs, c.addr)
	}
	for _, r := range c.Routers {
		if !c.isRouter || slices.Contains(given, r.GrpcAddr) && r.GrpcAddr != c.addr {
			addrs = append(addrs, r.GrpcAddr)
		}
	}
	return addrs
}

// explore asks the endpoints in turn, until the callback accepts an endpoint by returning nil. If o.Cluster is set,
// endpoints of other clusters are skipped.
//
// No user or password is sent, because discovery needs neither. A server that first had to hash a password would look
// unreachable to a caller that waits only briefly for the first contact.
func explore(ctx context.Context, endpoints []string, o Options, accept func(contact) error) error {
	o.User, o.Secret = "", ""
	o.MaxBackoff = explorePause
	c, err := Open(endpoints, o)
	if err != nil {
		return err
	}
	defer c.Close()
	c.connectWait = explorePause
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return c.call(ctx, "discover", func(ctx context.Context, at endpoint) error {
		resp, err := pdpb.NewDiscoveryClient(at.conn).Discover(ctx, &pdpb.DiscoverRequest{})
		if err != nil {
			return err
		}
		if o.Cluster.Conflicts(ident.ClusterID(resp.Cluster)) {
			return fmt.Errorf("wrong cluster: it belongs to cluster %v, and this command works on cluster %v", ident.ClusterID(resp.Cluster), o.Cluster)
		}
		found := contact{DiscoverResponse: resp, addr: at.addr}
		if !slices.Contains(resp.Pds, at.addr) {
			_, err := c.identify(ctx, at, &pdpb.DiscoverRequest{})
			found.isRouter = status.Code(err) == codes.Unimplemented
			if err != nil && !found.isRouter {
				return err
			}
		}
		return accept(found)
	})
}

// checkDeclined handles a router that does not forward a call. It turns the router's error into an ordinary
// failure of that endpoint, so that the client goes on to try the placement drivers.
func (c *Client) checkDeclined(addr string, err error) error {
	if addr != c.router || status.Code(err) != codes.Unimplemented {
		return err
	}
	if strings.HasPrefix(plain(err), "unknown ") { // gRPC's text for an unknown service or method
		return errors.New("the router or the placement driver runs a release that does not take this call through a router: upgrade it")
	}
	return errors.New(plain(err))
}
