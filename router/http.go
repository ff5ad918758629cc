package router

import (
	"cmp"
	"net"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/rest"
	"github.com/miruvor/miruvor/shard/command"
)

func (r *Router) openHTTP(port calls.Port, registry *prometheus.Registry) (frontend, error) {
	encryption, err := r.config.TLS.ServerConfig("h2", "http/1.1")
	if err != nil {
		return nil, err
	}
	f, err := rest.Listen(rest.Config{
		Port: port, KV: r.kv, GetRange: r.kv.GetRange, TLS: encryption, DefaultTimeout: r.config.DefaultTimeout,
		MaxValueBytes: command.MaxValue, Metrics: registry, Log: r.config.Log,
		MaxBodyBytes: r.config.HTTPMaxBodyBytes, Console: r.openConsole(port, registry),
		Watch: r.watches.Watch, CheckHost: r.hostCheck(), Tracer: r.tracer,
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (c Config) checkHosts() error {
	return cmp.Or(rest.Hosts(c.HTTPHosts).Check("http-hosts"), rest.Hosts(c.ConsoleHosts).Check("console-hosts"))
}

// hostCheck returns the check of the Host header, for each listener that serves HTTP. It stops DNS rebinding (see rest.Hosts).
//
// Unless --http-hosts is given, TLS or users make the check needless: a page of another site fails the handshake, and has
// no credentials.
func (r *Router) hostCheck() func(header string) *kvpb.ErrorDetail {
	served, listed := r.config.servedHosts(), len(r.config.HTTPHosts) > 0
	return func(header string) *kvpb.ErrorDetail {
		switch {
		case served.Allow(header):
			return nil
		case listed:
		case r.config.TLS.Enabled():
			return nil
		case r.guard.Policy() == nil:
			return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "this router does not know the users yet: is a placement driver running?")
		case !r.guard.AdmitsAnonymous():
			return nil
		}
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"this router does not serve the host name %.256q: use its IP address, or add the name to --http-hosts", header)
	}
}

// servedHosts returns the host names that the router's flags give it.
func (c Config) servedHosts() rest.Hosts {
	hosts := slices.Concat(c.HTTPHosts, c.ConsoleHosts)
	for _, addr := range []string{c.Advertise, c.Addr, c.HTTPAddr, c.EtcdAddr} {
		if host, _, err := net.SplitHostPort(addr); err == nil && host != "" {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
