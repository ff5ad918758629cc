package router

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/protocol"
)

// port ties a protocol to its settings and its listener. The defaults, the checks of flags and the limits on connections
// follow from [Config.ports].
type port struct {
	*protocol.Protocol

	addr        *string
	defaultAddr string
	maxClients  *int
	namespace   string
	open        func(*Router, calls.Port, *prometheus.Registry) (frontend, error)
}

// ports has a row for each of protocol.All, in the order in which they are opened.
func (c *Config) ports() []port {
	return []port{
		{protocol.GRPC, &c.Addr, "127.0.0.1:7400", &c.MaxClients, "", (*Router).openGRPC},
		{protocol.Redis, &c.RedisAddr, "127.0.0.1:7401", &c.RedisMaxClients, c.RedisNamespace, (*Router).openRedis},
		{protocol.Sentinel, &c.SentinelAddr, Off, &c.RedisMaxClients, c.RedisNamespace, (*Router).openSentinel},
		{protocol.HTTP, &c.HTTPAddr, "127.0.0.1:7402", &c.HTTPMaxClients, "", (*Router).openHTTP},
		{protocol.Etcd, &c.EtcdAddr, Off, &c.EtcdMaxClients, c.EtcdNamespace, (*Router).openEtcd},
	}
}

// isOff is false for gRPC, through which clients and routers find all else.
func (p port) isOff() bool { return *p.addr == Off && p.Protocol != protocol.GRPC }

// frontend serves one client protocol. Its port is opened when the frontend is created, before Serve is called.
type frontend interface {
	Addr() string
	// Serve handles clients until Drain is called, and then returns nil. Drain may come first.
	Serve() error
	// Drain stops accepting connections, and waits for the running requests. When ctx ends, it aborts those that are
	// still running. It need not reject new requests, because the router already does so.
	Drain(ctx context.Context)
	// Close releases the port of a frontend that has never served. It does nothing once Serve has returned.
	Close()
}

func (r *Router) openPorts(registry *prometheus.Registry) error {
	r.addrs = map[*protocol.Protocol]string{}
	for _, p := range r.config.ports() {
		if p.isOff() {
			continue
		}
		f, err := p.open(r, r.portOf(p), registry)
		if f != nil {
			r.frontends, r.addrs[p.Protocol] = append(r.frontends, f), f.Addr()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Router) portOf(p port) calls.Port {
	runner := *r.calls
	if account := p.Memory(r.accounts).Calls; account != nil {
		runner.Held = &budget.Budget{Max: r.config.MaxInflightBytes}
		runner.Held.Join(account)
	}
	return calls.Port{
		Protocol: p.Protocol, Addr: *p.addr, MaxClients: *p.maxClients, Namespace: p.namespace,
		Calls: &runner, Guard: r.guard, Connections: &r.connections, Memory: r.accounts, Listen: r.config.Listen,
	}
}

// Addr is where clients reach the router over gRPC.
func (r *Router) Addr() string { return r.addrs[protocol.GRPC] }

// RedisAddr returns the address of the Redis listener, or "" if that listener is off.
func (r *Router) RedisAddr() string { return r.addrs[protocol.Redis] }

// HTTPAddr returns the address of the HTTP listener, or "" if that listener is off.
func (r *Router) HTTPAddr() string { return r.addrs[protocol.HTTP] }
