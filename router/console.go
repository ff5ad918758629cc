package router

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/console"
	"github.com/miruvor/miruvor/router/internal/api/rest"
)

// consoleDriver implements console.Driver.
type consoleDriver struct {
	*pd.Client
	pd.Placement
}

func (c Config) consoleOptions() console.Options {
	return console.Options{Actions: c.AdminActions, Hosts: c.ConsoleHosts}
}

// openConsole creates the console, and returns the value for rest.Config.Console. It returns nil if the console is
// turned off, or if Config.Placement is not a real client of a placement driver.
func (r *Router) openConsole(registry *prometheus.Registry) func(rest.Host) http.Handler {
	client, ok := r.placement.(*pd.Client)
	if r.config.NoConsole || !ok {
		return nil
	}
	// The console gets a registry with only the request metrics, because gathering all metrics would read /proc
	// for each sample.
	requests := prometheus.NewRegistry()
	requests.MustRegister(r.dispatcher.RequestMetrics()...)
	r.console = console.New(console.Config{
		Options: r.config.consoleOptions(), Driver: consoleDriver{client, client.Placement()}, Load: r.load,
		Guard: r.guard, Requests: requests, Metrics: registry, Now: time.Now,
	})
	return r.console.Handler
}
