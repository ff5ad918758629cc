package router

import (
	"cmp"
	"context"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/rest"
	"github.com/miruvor/miruvor/shard/command"
)

// openHTTP opens the frontend for HTTP clients, if it has an address.
func (r *Router) openHTTP(s *server, registry *prometheus.Registry) error {
	if r.config.HTTPAddr == Off {
		return nil
	}
	encryption, err := r.config.TLS.ServerConfig("h2", "http/1.1")
	if err != nil {
		return err
	}
	f, err := rest.Listen(r.config.HTTPAddr, rest.Config{
		KV: httpStore{s}, Guard: r.guard, TLS: encryption, DefaultTimeout: r.config.DefaultTimeout,
		MaxClients: r.config.HTTPMaxClients, MaxValueBytes: command.MaxValue, Metrics: registry, Log: r.config.Log,
		MaxBodyBytes: r.config.HTTPMaxBodyBytes, Connections: &r.connections, Console: r.openConsole(s, registry),
		Watch: s.watches.Watch, Hosts: r.config.servedHosts(),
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

// servedHosts is empty if every name is served.
func (c Config) servedHosts() rest.Hosts {
	if len(c.HTTPHosts) == 0 {
		return nil
	}
	return slices.Concat(c.HTTPHosts, c.ConsoleHosts)
}

// HTTPAddr is where HTTP clients reach the router, "" if they do not.
func (r *Router) HTTPAddr() string {
	if r.http == nil {
		return ""
	}
	return r.http.Addr()
}

// httpStore adapts the router to rest.KV.
type httpStore struct{ *server }

// Do executes one request and waits for its response.
func (s httpStore) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	return s.do(ctx, r)
}
