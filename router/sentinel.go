package router

import (
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/listen"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/load"
	"github.com/miruvor/miruvor/router/resp/sentinel"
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
	r.mesh.OfferSentinel(func() *relaypb.Sentinel {
		if r.Ready() != nil || r.isCutOff() {
			return nil
		}
		return self
	})
	s := sentinel.New(r.connections.Track(l, load.Sentinel), sentinel.Config{
		Self: sentinelRouter(self), Routers: r.servingRouters, AwaitRouters: r.mesh.AwaitJoined,
		Guard: r.guard, TLS: encryption, MaxClients: r.config.RedisMaxClients, NoPassword: r.config.SentinelNoPassword,
	})
	s.Register(registry)
	r.frontends = append(r.frontends, s)
	return nil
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

func (r *Router) servingRouters() (routers []sentinel.Router) {
	for _, s := range r.mesh.Sentinels() {
		routers = append(routers, sentinelRouter(s))
	}
	return routers
}

func sentinelRouter(s *relaypb.Sentinel) sentinel.Router {
	return sentinel.Router{RedisAddr: s.RedisAddr, SentinelAddr: s.SentinelAddr, Namespace: s.Namespace}
}
