package router

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/process/memory"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/rpc"
)

// openGRPC opens the gRPC listener, and connects it to the other routers.
func (r *Router) openGRPC(port calls.Port, registry *prometheus.Registry) (frontend, error) {
	driver, _ := r.placement.(*pd.Client)
	f, err := rpc.Listen(rpc.Config{
		Port: port, KV: r.kv, Watches: r.watches, Load: r.load, Driver: driver,
		UnreadResponses: r.unread, MaxWatches: memory.WatchStreams(r.config.MaxWatches, r.config.watchBufferBytes()),
		MaxInflightBytes: r.config.MaxInflightBytes, MaxInflightPerStream: r.config.MaxInflightPerStream,
		ScanSendTimeout: r.config.ScanSendTimeout, AdminActions: r.config.AdminActions, TLS: r.config.TLS, Metrics: registry,
		Tracer: r.tracer,
	})
	if err != nil {
		return nil, err
	}
	r.grpc = f
	return f, r.joinRouters()
}
