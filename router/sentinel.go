package router

import (
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/sentinel"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// openSentinel opens the frontend for Sentinel's clients, unless its address is set to Off.
func (r *Router) openSentinel(registry *prometheus.Registry) error {
	if r.config.SentinelAddr == Off {
		return nil
	}
	encryption, err := r.config.TLS.ServerConfig()
	if err != nil {
		return err
	}
	l, err := listen.TCP(r.config.SentinelAddr, "sentinel-addr")
	if err != nil {
		return err
	}
	self := &relaypb.Sentinel{RedisAddr: r.dialable(r.RedisAddr()), SentinelAddr: r.dialable(l.Addr().String()), Namespace: r.config.RedisNamespace}
	if err := r.openRolePorts(self); err != nil {
		_ = l.Close()
		return err
	}
	describe := func() *relaypb.Sentinel {
		if r.Ready() != nil || r.isCutOff() {
			return nil
		}
		return self
	}
	s := sentinel.New(r.connections.Track(l, load.Sentinel), sentinel.Config{
		Self: sentinelRouter(self), Routers: r.servingRouters, AwaitRouters: r.mesh.AwaitJoined,
		Guard: r.guard, TLS: encryption, MaxClients: r.config.RedisMaxClients, NoPassword: r.config.SentinelNoPassword,
		Account: r.accounts.SentinelConnections,
	})
	r.mesh.OfferSentinel(describe, s.Choices)
	if self.MasterAddr != "" {
		r.redis.protocol.FollowMasters(s, self.MasterAddr)
	}
	s.Register(registry)
	r.frontends = append(r.frontends, s)
	return nil
}

// rolePort is a further Redis port, which reports the role of a master or a replica to Sentinel's clients. It shares
// the limits and metrics of the Redis frontend.
type rolePort struct {
	redis

	serve func(context.Context, net.Listener) error
}

// openRolePorts opens the Redis ports that act as master and as replica for Sentinel's clients. It stores their
// addresses in its argument.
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
	l, err := listen.TCP(addr, flag)
	if err != nil {
		return "", err
	}
	r.frontends = append(r.frontends, &rolePort{redis{r.redis.protocol, r.connections.Track(l, load.Redis)}, serve})
	return r.dialable(l.Addr().String()), nil
}

// Serve serves until Drain.
func (f *rolePort) Serve() error { return f.serve(context.Background(), f.listener) }

// dialable returns the advertised address of a listener. A wildcard host is replaced by the host at which other
// routers reach this router.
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
