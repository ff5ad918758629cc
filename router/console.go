package router

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/console"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/api/rest"
)

// consoleDriver gives the web console its access to the placement driver. It implements console.Driver.
type consoleDriver struct {
	*pd.Client
	pd.Placement
}

func (c Config) consoleOptions() console.Options {
	return console.Options{Actions: c.AdminActions, Hosts: c.ConsoleHosts}
}

// openConsole creates the web console, and returns the constructor of its HTTP handler. It returns nil if the console
// is turned off. It also returns nil if r.placement is not a *pd.Client, which the console needs.
func (r *Router) openConsole(port calls.Port, registry *prometheus.Registry) func(rest.Host) http.Handler {
	client, ok := r.placement.(*pd.Client)
	if r.config.NoConsole || !ok {
		return nil
	}
	// The console samples the request metrics once a second, so give it a registry with only those metrics. The full
	// registry includes process metrics, which would read /proc for every sample.
	requests := prometheus.NewRegistry()
	requests.MustRegister(r.dispatcher.RequestMetrics()...)
	r.console = console.New(console.Config{
		Options: r.config.consoleOptions(), Driver: consoleDriver{client, client.Placement()}, Load: r.load,
		Etcds: r.consoleEtcds(port), Guard: r.guard, Requests: requests, Metrics: registry, Now: time.Now,
	})
	return r.console.Handler
}

// consoleEtcdCacheBytes is small, because the plan of the router's memory has no part for it.
const consoleEtcdCacheBytes = 256 << 10

// consoleEtcds returns a server without a port, so that the console shows etcds also on a router that does not serve them.
func (r *Router) consoleEtcds(port calls.Port) *etcd.Server {
	return etcd.New(etcd.Config{
		Port: calls.Port{Calls: port.Calls, Guard: port.Guard}, Cluster: etcd.Dispatched{Calls: port.Calls},
		MaxInflight: r.config.MaxInflight, MaxReceivingBytes: r.config.MaxInflightBytes, UnreadResponses: r.unread,
		CacheBytes: consoleEtcdCacheBytes, Recorder: r.recorder, Log: r.config.Log,
	})
}
