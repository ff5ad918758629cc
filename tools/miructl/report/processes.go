package report

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	roleDriver  = "placement driver"
	roleRouter  = "router"
	roleUnknown = "process"
)

// defaultMetricsPorts is used to guess a daemon's metrics port from its gRPC port. It covers only the default ports.
var defaultMetricsPorts = map[string]string{"7400": "7403", "7510": "7513", "7520": "7523", "7530": "7533", "7610": "7611"}

// process is a daemon whose diagnostics go into the report. One of its two addresses may be unknown.
type process struct {
	role              string // such as "router" or "store 2"
	addr, metricsAddr string
}

func (p process) name() string { return p.role + " at " + cleanAddress(cmp.Or(p.addr, p.metricsAddr)) }

var unsafeInFileName = regexp.MustCompile(`[^\w.]+`)

func (p process) directory() string { return unsafeInFileName.ReplaceAllString(p.name(), "-") }

// metricsPort returns the host:port from which miructl can fetch the process's metrics, or "" if that is unknown.
//
// The result is normally p.metricsAddr. If that has a wildcard or loopback host, miructl would reach its own machine,
// so the host comes from p.addr instead. If p.metricsAddr is empty, the default metrics port is assumed as well.
func (p process) metricsPort() string {
	host, port, err := net.SplitHostPort(p.addr)
	if err != nil {
		return p.metricsAddr
	}
	metricsHost, metricsPort, _ := net.SplitHostPort(p.metricsAddr)
	if ip := net.ParseIP(metricsHost); metricsHost != "" && !ip.IsUnspecified() && !ip.IsLoopback() {
		return p.metricsAddr
	}
	if port = cmp.Or(metricsPort, defaultMetricsPorts[port]); port == "" {
		return ""
	}
	return net.JoinHostPort(host, port)
}

// relay is a router that fetches diagnostic pages, such as metrics and profiles, from other processes on behalf of
// miructl.
type relay struct {
	addr string
	conn *grpc.ClientConn
}

// discover asks all endpoints at once for the processes that they know. It returns the endpoints that have answered.
func (c *collector) discover(ctx context.Context, summary *Summary) (answered []string) {
	responses, errs := askEach(c.config.Endpoints, func(addr string) (*pdpb.DiscoverResponse, error) { return c.discoverAt(ctx, addr) })
	for i, addr := range c.config.Endpoints {
		resp, err := responses[i], errs[i]
		c.clusterID = cmp.Or(c.clusterID, resp.GetCluster())
		if resp.GetCluster() != 0 && resp.Cluster != c.clusterID {
			err = errOtherCluster
		}
		if err != nil {
			summary.Missing.add("endpoint "+cleanAddress(addr), c.explain(addr, err))
			continue
		}
		answered = append(answered, addr)
		c.addListed(resp.Pds, resp.Routers)
	}
	return answered
}

func (c *collector) discoverAt(ctx context.Context, addr string) (*pdpb.DiscoverResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.ContactTimeout)
	defer cancel()
	conn, err := c.connect(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return pdpb.NewDiscoveryClient(conn).Discover(ctx, &pdpb.DiscoverRequest{})
}

// findProcesses fills c.processes with the daemons to collect diagnostics from. It also fills c.relays with routers
// that can forward requests to those daemons. "answered" lists the user's endpoints that have proved reachable, and
// "state" holds the placement driver's responses.
func (c *collector) findProcesses(ctx context.Context, answered []string, state []result, summary *Summary) {
	listed := false
	for _, r := range state {
		switch resp := r.response.(type) {
		case *pdpb.ClusterStatusResponse:
			c.addListed(resp.GetPds(), resp.GetRouters())
			c.addLostRouters(resp.GetDetails())
		case *pdpb.ListStoresResponse:
			listed = r.err == nil
			for _, s := range resp.GetStores() {
				if s.GetStore().GetState() != metapb.StoreState_STORE_STATE_REMOVED {
					c.addStore(s.GetStore().GetId(), s.GetStore().GetAddr(), s.GetStore().GetMetricsAddr())
				}
			}
		}
	}
	c.findRelays(ctx, answered)
	for _, addr := range c.config.Endpoints {
		if !slices.Contains(answered, addr) || (!listed && len(c.relays) == 0) {
			c.add(process{role: roleUnknown, addr: addr})
		}
	}
	if !listed && len(c.relays) == 0 {
		summary.Missing.add("the list of processes", "no router or placement driver has given it: name further processes with --metrics-addrs")
		c.addNeighbours()
	}
	for _, addr := range c.config.MetricsAddrs {
		c.add(process{role: roleUnknown, metricsAddr: addr})
	}
	slices.SortFunc(c.processes, func(a, b process) int { return strings.Compare(a.name(), b.name()) })
	if more := len(c.processes) - maxProcesses; more > 0 {
		summary.Missing.add(fmt.Sprintf("%d processes", more), fmt.Sprintf("a report has at most %d", maxProcesses))
		c.processes = c.processes[:maxProcesses]
	}
}

// findRelays looks for relays. It tries the user's endpoints first: if miructl connects through a tunnel, all other
// addresses may be unreachable. The cluster's other routers are the fallback.
func (c *collector) findRelays(ctx context.Context, endpoints []string) {
	c.tryRelays(ctx, endpoints)
	if len(c.relays) > 0 {
		return
	}
	var routers []string
	for _, p := range c.processes {
		if p.role == roleRouter && !slices.Contains(endpoints, p.addr) && len(routers) < maxRelayCandidates {
			routers = append(routers, p.addr)
		}
	}
	c.tryRelays(ctx, routers)
}

// tryRelays tests which of the given routers can act as relays.
//
// It logs in to each router, and asks for the list of stores. Up to maxRelays of the routers that answer are added to
// c.relays. The stores are added to c.processes.
func (c *collector) tryRelays(ctx context.Context, addrs []string) {
	type candidate struct {
		conn   *grpc.ClientConn
		stores map[uint64]string
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	candidates, errs := askEach(addrs, func(addr string) (candidate, error) {
		// Check the router's cluster ID before logging in, so that the user's credentials never go to another
		// cluster.
		if resp, err := c.discoverAt(ctx, addr); err != nil || resp.Cluster != c.clusterID {
			return candidate{}, cmp.Or[error](err, errOtherCluster)
		}
		conn, err := c.connect(addr, dial.Authorization(c.config.Login.User, c.config.Login.Secret, ""))
		if err != nil {
			return candidate{}, err
		}
		resp, err := diagpb.NewDiagnosticsClient(conn).ListKnownStores(ctx, &diagpb.ListKnownStoresRequest{})
		return candidate{conn, resp.GetAddrs()}, err
	})
	for i, found := range candidates {
		for id, addr := range found.stores {
			c.addStore(id, addr, "")
		}
		if errs[i] == nil && len(c.relays) < maxRelays {
			c.relays = append(c.relays, relay{addrs[i], found.conn})
		} else if found.conn != nil {
			found.conn.Close()
		}
	}
}

func (c *collector) closeRelays() {
	for _, r := range c.relays {
		r.conn.Close()
	}
}

func (c *collector) addListed(drivers []string, routers []*pdpb.RouterReport) {
	for _, addr := range drivers {
		c.add(process{role: roleDriver, addr: addr})
	}
	for _, r := range routers {
		c.add(process{roleRouter, cmp.Or(r.PeerAddr, r.GrpcAddr), r.MetricsAddr})
	}
}

// addLostRouters looks through the health issues for lost routers, and adds those routers to c.processes. A lost
// router is missing from the cluster's list of routers, but may still be running.
func (c *collector) addLostRouters(issues []*pdpb.Finding) {
	for _, issue := range issues {
		if issue.Kind == pdpb.FindingRouterLost && plainAddress.MatchString(issue.Router) {
			c.add(process{role: roleRouter, addr: issue.Router})
		}
	}
}

// addStore adds a store to the processes to collect diagnostics from. If several stores have had the same address,
// the newest is assumed to be running there. So the store with the highest ID replaces the others.
func (c *collector) addStore(id uint64, addr, metricsAddr string) {
	if id > c.storeAt[addr] {
		c.storeAt[addr] = id
		c.processes = slices.DeleteFunc(c.processes, func(p process) bool { return p.addr == addr })
		c.add(process{fmt.Sprintf("store %d", id), addr, metricsAddr})
	}
}

// addNeighbours guesses the addresses of more processes when the cluster cannot list them. If a known daemon uses its
// default port, its machine is assumed to run a router and a store on their default ports too. That is the layout
// that `cluster init` creates.
func (c *collector) addNeighbours() {
	for _, p := range c.processes {
		if host, port, _ := net.SplitHostPort(p.addr); defaultMetricsPorts[port] != "" {
			c.add(process{role: roleUnknown, addr: net.JoinHostPort(host, "7400")})
			c.add(process{role: roleUnknown, addr: net.JoinHostPort(host, "7610")})
		}
	}
}

// add adds p to the processes from which diagnostics are collected, unless p is already listed.
func (c *collector) add(p process) {
	known := slices.ContainsFunc(c.processes, func(other process) bool {
		if p.addr == "" {
			return other.metricsPort() == p.metricsAddr
		}
		return other.addr == p.addr
	})
	if !known {
		c.processes = append(c.processes, p)
		c.filter.allowHostOf(p.addr)
	}
}

func (c *collector) connect(addr string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return dial.GRPC("passthrough:///"+addr, append(options, grpc.WithTransportCredentials(c.creds))...)
}

// askEach runs the callback for all addresses concurrently. It returns the answers and errors in the order of the
// addresses.
func askEach[T any](addrs []string, ask func(addr string) (T, error)) ([]T, []error) {
	answers, errs := make([]T, len(addrs)), make([]error, len(addrs))
	var group sync.WaitGroup
	for i, addr := range addrs {
		group.Go(func() { answers[i], errs[i] = ask(addr) })
	}
	group.Wait()
	return answers, errs
}
