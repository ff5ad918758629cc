package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A command-line tool may reach the cluster through a tunnel or a published port. The addresses that routers and
// drivers advertise may then be unreachable for the tool, or belong to another cluster. So the tool prefers the
// address that its user gave.

// Find discovers a cluster's placement drivers, and opens a client for them. The given endpoints may be routers or
// drivers. The client sends its calls to the endpoint that answered first. It uses the drivers' advertised addresses
// only if that endpoint fails.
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
		// Use a longer call timeout, because the server needs time to hash the password. The timeout for connecting
		// is not changed.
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

// Routers is what FindRouters has found.
type Routers struct {
	// Backup is the ID that names the cluster in backups. It usually equals Cluster. A cluster that may be a clone gets its
	// own, so that it does not continue the original's backup.
	Cluster, Backup ident.ClusterID
	// Addrs are the routers to use.
	Addrs []string
	// Known describes all routers of the cluster.
	Known []*pdpb.RouterReport
}

// FindRouters finds the routers that a command-line tool should use.
//
// The first endpoint that answers decides the list:
//   - If it is a router, the list has only routers that are among the given endpoints.
//   - If it is a placement driver, the list has all routers that it knows.
//
// Routers need a moment to connect to a new leading driver. So if there is no router, FindRouters keeps asking until
// the context ends.
func FindRouters(ctx context.Context, endpoints []string, o Options) (routers Routers, err error) {
	answered := false
	err = explore(ctx, endpoints, o, func(found contact) error {
		answered = true
		routers = Routers{
			Cluster: ident.ClusterID(found.Cluster), Backup: ident.ClusterID(cmp.Or(found.BackupId, found.Cluster)),
			Addrs: found.routers(endpoints), Known: found.Routers,
		}
		switch {
		case len(routers.Addrs) > 0:
			return nil
		case routers.Cluster == 0: // an answer without the cluster's ID does not come from the leading driver
			return NotLeader("", "it knows no leader, and so no router")
		}
		return ErrNoRouter
	})
	if err != nil && answered && !Answered(err) {
		err = ErrNoRouter
	}
	return routers, err
}

// contact is an endpoint that has answered, and what it knows of the cluster.
type contact struct {
	*pdpb.DiscoverResponse

	addr     string
	isRouter bool
}

// routers returns the addresses of the routers that a command-line tool should use. The argument lists the endpoints
// that the tool's user gave.
func (c contact) routers(given []string) (addrs []string) {
	if c.isRouter {
		addrs = append(addrs, c.addr)
	}
	for _, r := range c.Routers {
		if !c.isRouter || (slices.Contains(given, r.GrpcAddr) && r.GrpcAddr != c.addr) {
			addrs = append(addrs, r.GrpcAddr)
		}
	}
	return addrs
}

// explore sends a Discover call to each endpoint in turn, until the callback accepts an answer by returning nil. If
// o.Cluster is set, endpoints of other clusters are skipped.
//
// Discovery needs no login, so explore sends no password. If it sent one, the server's slow password hashing could
// make the call time out.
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

// checkDeclined handles a router that declines to forward a call to the placement driver. Such a router answers
// Unimplemented, which would make the client give up. checkDeclined strips that code from the error, so that the
// client goes on to try the drivers directly.
func (c *Client) checkDeclined(addr string, err error) error {
	if addr != c.router || status.Code(err) != codes.Unimplemented {
		return err
	}
	return errors.New(plain(err))
}
