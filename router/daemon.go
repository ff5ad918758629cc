package router

import (
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/router/internal/protocol"
)

// Daemon returns the router's name, flags and start function, for running it in its own process or in a store's
// process. The flags are parsed into the given Config.
func Daemon(c *Config) daemon.Daemon {
	var optional []string
	for _, p := range protocol.All {
		if p != protocol.GRPC {
			optional = append(optional, p.AddrFlag)
		}
	}
	return daemon.Daemon{
		Name: "miruvor-router", Short: "Run the stateless proxy that directs each request to its shard's leader",
		Flags: c.flags,
		Essential: []string{
			"pd", "addr", "advertise-addr", "redis-addr", "http-addr", "etcd-addr", "sentinel-addr", "sentinel-master-addr", "metrics-addr",
			"redis-namespace", "redis-pipelines", "admin-actions",
		},
		Addresses: daemon.Addresses{
			Listen: []string{"addr", "metrics-addr"}, Optional: append(optional, "sentinel-master-addr", "sentinel-replica-addr"),
			Dial: map[string]address.Form{
				"advertise-addr": address.Router, "advertise-peer-addr": address.GRPC, "pd": address.GRPC, "otlp-endpoint": address.Collector,
			},
		},
		Memory: daemon.Memory{Min: memory.MinRouter, Divide: c.DivideMemory},
		Check:  func(daemon.Common) error { return c.Check() },
		Start: func(common daemon.Common) (daemon.Runner, error) {
			c.Log, c.TLS, c.MetricsReach = common.Log, common.TLS, common.MetricsReach
			c.Insecure = common.Insecure
			c.Memory.StoreHeap = common.HostHeap
			r, err := New(*c)
			if err == nil && !c.Insecure {
				r.guard.RefuseStrangers()
			}
			return r, err
		},
	}
}
