package router

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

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
		Watch: r.watches.Watch, Hosts: r.config.servedHosts(), Tracer: r.tracer,
	})
	if err != nil {
		return nil, err
	}
	return f, nil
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
