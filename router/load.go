package router

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// openLoad creates the components that show which clients cause load. The Recorder samples the gRPC, Redis and HTTP
// requests, and the Service reports the resulting statistics.
func (r *Router) openLoad(*prometheus.Registry) error {
	creds, err := r.config.TLS.Client()
	if err != nil {
		return err
	}
	r.recorder = load.NewRecorder(time.Now())
	r.load = load.NewService(load.Config{
		Recorder: r.recorder, Connections: &r.connections, Guard: r.guard, KeyCounts: r.keyCounts, Routes: r.cache, Now: time.Now, OpenKill: r.config.AdminActions,
		Dial: func(addr string) (*grpc.ClientConn, error) {
			return dial.GRPC("passthrough:///"+addr, append(callstream.DialOptions(creds), r.config.Dial.Option())...)
		},
	})
	return nil
}
