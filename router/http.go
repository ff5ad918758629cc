package router

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/router/internal/api/rest"
	"github.com/miruvor/miruvor/shard/command"
)

// openHTTP opens the listener for HTTP clients, unless its address is Off.
func (r *Router) openHTTP(registry *prometheus.Registry) error {
	if r.config.HTTPAddr == Off {
		return nil
	}
	encryption, err := r.config.TLS.ServerConfig("h2", "http/1.1")
	if err != nil {
		return err
	}
	f, err := rest.Listen(r.config.HTTPAddr, rest.Config{
		KV: r.grpc.KV(), GetRange: r.grpc.KV().GetRange, Guard: r.guard, TLS: encryption, DefaultTimeout: r.config.DefaultTimeout,
		MaxClients: r.config.HTTPMaxClients, MaxValueBytes: command.MaxValue, Metrics: registry, Log: r.config.Log,
		MaxBodyBytes: r.config.HTTPMaxBodyBytes, Connections: &r.connections, Console: r.openConsole(registry),
		Watch: r.watches.Watch, Hosts: r.config.servedHosts(), Tracer: r.tracer, Memory: r.accounts, Listen: r.config.Listen,
	})
	if err != nil {
		return err
	}
	r.http = f
	r.frontends = append(r.frontends, f)
	return nil
}

func (c Config) checkHosts() error {
	return cmp.Or(rest.Hosts(c.HTTPHosts).Check("http-hosts"), rest.Hosts(c.ConsoleHosts).Check("console-hosts"))
}

// servedHosts returns the host names that the HTTP listener accepts. An empty result means that it accepts all.
func (c Config) servedHosts() rest.Hosts {
	if len(c.HTTPHosts) == 0 {
		return nil
	}
	return slices.Concat(c.HTTPHosts, c.ConsoleHosts)
}

// HTTPAddr returns the address of the HTTP listener, or "" if that listener is off.
func (r *Router) HTTPAddr() string {
	if r.http == nil {
		return ""
	}
	return r.http.Addr()
}
