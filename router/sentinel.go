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

// openSentinel opens the frontend for Sentinel's clients, if it has an address.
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
	if r.config.SentinelReplicaAddr != Off {
		addr, err := r.openReplicaPort()
		if err != nil {
			_ = l.Close()
			return err
		}
		self.ReplicaAddr = r.dialable(addr)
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
	s.Register(registry)
	r.frontends = append(r.frontends, s)
	return nil
}

// replicaPort is a second listener of the Redis frontend, whose limits and metrics it shares.
type replicaPort struct {
	redis

	master string
}

func (r *Router) openReplicaPort() (addr string, err error) {
	l, err := listen.TCP(r.config.SentinelReplicaAddr, "sentinel-replica-addr")
	if err != nil {
		return "", err
	}
	port := redis{r.redis.protocol, r.connections.Track(l, load.Redis)}
	r.frontends = append(r.frontends, &replicaPort{port, r.dialable(r.RedisAddr())})
	return l.Addr().String(), nil
}

// Serve serves until Drain.
func (f *replicaPort) Serve() error {
	return f.protocol.ServeAsReplica(context.Background(), f.listener, f.master)
}

// dialable is the advertised address of a listener. If that has a wildcard, it gets the host under
// which other routers reach this one.
func (r *Router) dialable(addr string) string {
	host, port, _ := net.SplitHostPort(r.advertised(addr))
	if net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(r.config.peerAddr(context.Background(), r.Addr()))
	}
	return net.JoinHostPort(host, port)
}

// isCutOff reports whether the router reaches no store. It must have routes.
func (r *Router) isCutOff() bool { return len(r.pool.BrokenLinks()) >= len(r.cache.Table().Addrs()) }

func (r *Router) servingRouters() (reports []sentinel.Report, current bool) {
	serving, current := r.mesh.Sentinels()
	for _, s := range serving {
		reports = append(reports, sentinel.Report{Router: sentinelRouter(s.Addrs), Choices: s.Choices})
	}
	return reports, current
}

func sentinelRouter(s *relaypb.Sentinel) sentinel.Router {
	return sentinel.Router{RedisAddr: s.RedisAddr, SentinelAddr: s.SentinelAddr, ReplicaAddr: s.ReplicaAddr, Namespace: s.Namespace}
}
