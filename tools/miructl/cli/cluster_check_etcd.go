package cli

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	portProbeTimeout = 5 * time.Second
	maxPortProbes    = 64
)

// etcdProbes connects to the routers' ports for etcd's API, for the repeated rounds of one `cluster check`.
type etcdProbes struct {
	env *env

	mu sync.Mutex
	// results is the value of checklist.Facts.EtcdPorts. Only a failed probe is repeated.
	results map[string]error
	settled map[string]bool
}

// run tests a port only if the same router's gRPC port answers, because miructl may be outside the routers' network.
func (p *etcdProbes) run(ctx context.Context, routers []*pdpb.RouterReport) map[string]error {
	if p.results == nil {
		p.results, p.settled = map[string]error{}, map[string]bool{}
	}
	var due []*pdpb.RouterReport
	for _, r := range routers {
		// A port on loopback serves only its own machine.
		if r.EtcdAddr != "" && !p.settled[r.EtcdAddr] && (!onLoopback(r.EtcdAddr) || onLoopback(grpcAddrOf(r))) {
			delete(p.results, r.EtcdAddr)
			due = append(due, r)
		}
	}
	var probes errgroup.Group
	probes.SetLimit(maxPortProbes)
	for _, r := range due {
		probes.Go(func() error {
			var err error
			answers := p.connect(ctx, grpcAddrOf(r)) == nil
			if answers {
				err = p.connect(ctx, r.EtcdAddr)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			if answers {
				p.results[r.EtcdAddr] = err
			}
			p.settled[r.EtcdAddr] = err == nil
			return nil
		})
	}
	_ = probes.Wait() // no probe returns an error
	return p.results
}

// connect verifies the server's certificate as a client would, and sends no request.
func (p *etcdProbes) connect(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, portProbeTimeout)
	defer cancel()
	config, err := p.env.TLS.ClientConfig()
	if err != nil {
		return err
	}
	open := p.env.Dial
	if open == nil {
		open = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	conn, err := open(ctx, addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	if config == nil {
		return nil
	}
	config.ServerName, _, _ = net.SplitHostPort(addr)
	config.NextProtos = []string{"h2"}
	return tls.Client(conn, config).HandshakeContext(ctx)
}

// grpcAddrOf avoids a wildcard, which would lead to this machine.
func grpcAddrOf(r *pdpb.RouterReport) string {
	if host, _, _ := net.SplitHostPort(r.GrpcAddr); net.ParseIP(host).IsUnspecified() {
		return r.PeerAddr
	}
	return r.GrpcAddr
}

func onLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
