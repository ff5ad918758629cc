package router

import (
	"github.com/prometheus/client_golang/prometheus"

	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/rpc"
)

// openGRPC opens the gRPC listener, which cannot be turned off.
func (r *Router) openGRPC(registry *prometheus.Registry) error {
	driver, _ := r.placement.(*pd.Client)
	f, err := rpc.Listen(r.config.Addr, rpc.Config{
		Calls: r.calls, Scanner: r.scanner, Watches: r.watches, Guard: r.guard, Load: r.load, Connections: &r.connections, Driver: driver,
		UnreadResponses: r.unread, Gathered: r.gathered, MaxClients: r.config.MaxClients, MaxWatches: r.config.MaxWatches,
		MaxInflightBytes: r.config.MaxInflightBytes, MaxInflightPerStream: r.config.MaxInflightPerStream,
		ScanSendTimeout: r.config.ScanSendTimeout, AdminActions: r.config.AdminActions, TLS: r.config.TLS, Log: r.config.Log, Metrics: registry,
		Tracer: r.tracer, Memory: r.accounts, Listen: r.config.Listen,
	})
	if err != nil {
		return err
	}
	r.grpc = f
	r.frontends = append(r.frontends, f)
	return nil
}
