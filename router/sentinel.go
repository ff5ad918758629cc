package router

import (
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/sentinel"
)

func (r *Router) openSentinel(port calls.Port, registry *prometheus.Registry) (frontend, error) {
	encryption, err := r.config.TLS.ServerConfig()
	if err != nil {
		return nil, err
	}
	l, err := port.OpenUnlimited()
	if err != nil {
		return nil, err
	}
	self := &relaypb.Sentinel{RedisAddr: r.dialable(r.RedisAddr()), SentinelAddr: r.dialable(l.Addr().String()), Namespace: port.Namespace}
	if err := r.openRolePorts(self); err != nil {
		_ = l.Close()
		return nil, err
	}
	describe := func() *relaypb.Sentinel {
		if r.Ready() != nil || r.isCutOff() {
			return nil
		}
		return self
	}
	s := sentinel.New(l, sentinel.Config{
		Self: sentinelRouter(self), Routers: r.servingRouters, AwaitRouters: r.mesh.AwaitJoined,
		Guard: r.guard, TLS: encryption, MaxClients: port.MaxClients, NoPassword: r.config.SentinelNoPassword,
		Memory: port.Memory,
	})
	r.mesh.OfferSentinel(describe, s.Choices)
	if self.MasterAddr != "" {
		r.redis.protocol.FollowMasters(s, self.MasterAddr)
	}
	s.Register(registry)
	return s, nil
}

// rolePort is an extra Redis port for clients that use Redis Sentinel. On this port the router presents itself as a
// Redis master or as a Redis replica. The port shares the limits and metrics of the main Redis port.
type rolePort struct {
	redis

	serve func(context.Context, net.Listener) error
}

// Clients of Redis Sentinel expect a master and a replica at separate addresses. openRolePorts opens a port for each
// of these roles, and writes the two addresses into "self".
func (r *Router) openRolePorts(self *relaypb.Sentinel) (err error) {
	self.MasterAddr, err = r.openRolePort(r.config.SentinelMasterAddr, "sentinel-master-addr", r.redis.protocol.ServeAsMaster)
	if err != nil {
		return err
	}
	self.ReplicaAddr, err = r.openRolePort(r.config.SentinelReplicaAddr, "sentinel-replica-addr", func(ctx context.Context, l net.Listener) error {
		return r.redis.protocol.ServeAsReplica(ctx, l, self.RedisAddr)
	})
	return err
}

// openRolePort opens a Redis port that acts as master or as replica for Sentinel's clients. It returns the address
// for clients, or "" if the port is off.
func (r *Router) openRolePort(addr, flag string, serve func(context.Context, net.Listener) error) (string, error) {
	if addr == Off {
		return "", nil
	}
	l, err := r.config.Listen.On(addr, flag)
	if err != nil {
		return "", err
	}
	r.frontends = append(r.frontends, &rolePort{redis{r.redis.protocol, r.connections.Track(l, protocol.Redis)}, serve})
	return r.dialable(l.Addr().String()), nil
}

// Serve accepts and serves Redis connections on this port until Drain is called.
func (f *rolePort) Serve() error { return f.serve(context.Background(), f.listener) }

// dialable returns the address that clients can use to reach a listener, normally the listener's advertised address.
// A wildcard host such as 0.0.0.0 is replaced by the host at which other routers reach this router.
func (r *Router) dialable(addr string) string {
	host, port, _ := net.SplitHostPort(r.advertised(addr))
	if net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(r.config.peerAddr(context.Background(), r.Addr()))
	}
	return net.JoinHostPort(host, port)
}

// isCutOff reports whether the router can reach no store directly. It may be called only once the router has routes.
func (r *Router) isCutOff() bool { return len(r.pool.BrokenLinks()) >= len(r.cache.Table().Addrs()) }

func (r *Router) servingRouters() (reports []sentinel.Report, current bool) {
	serving, current := r.mesh.Sentinels()
	for _, s := range serving {
		reports = append(reports, sentinel.Report{Router: sentinelRouter(s.Addrs), Choices: s.Choices})
	}
	return reports, current
}

func sentinelRouter(s *relaypb.Sentinel) sentinel.Router {
	return sentinel.Router{RedisAddr: s.RedisAddr, SentinelAddr: s.SentinelAddr, MasterAddr: s.MasterAddr, ReplicaAddr: s.ReplicaAddr, Namespace: s.Namespace}
}
