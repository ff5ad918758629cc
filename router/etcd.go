package router

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func (r *Router) openEtcd(port calls.Port, registry *prometheus.Registry) (frontend, error) {
	c := etcd.Config{
		Port: port, Cluster: etcd.Dispatched{Snapshots: r.kv, Calls: port.Calls},
		MaxTxnOps: r.config.EtcdMaxTxnOps, MaxRequestBytes: r.config.EtcdMaxRequestBytes, ProgressInterval: r.config.EtcdProgressInterval,
		MaxWatches: r.config.MaxWatches, WatchBufferBytes: r.config.watchBufferBytes(),
		MaxInflight: r.config.MaxInflight, MaxReceivingBytes: r.config.MaxInflightBytes, UnreadResponses: r.unread,
		Ready: r.Ready, CheckHost: r.hostCheck(), StorageBytes: r.storageBytes, Advertise: r.memberAddr,
		Recorder: r.recorder, SlowRequest: r.config.SlowRequest,
		TLS: r.config.TLS, Log: r.config.Log, Metrics: registry,
	}
	if plan := r.config.Memory; plan != nil {
		c.EventBytes, c.CacheBytes = int(plan.EtcdEvents), int(plan.EtcdValues)
	}
	if r.config.EtcdCreateNamespace {
		r.creatingEtcd, c.CreateNamespace = make(chan struct{}, 1), r.createEtcd
	}
	l, err := etcd.Listen(c)
	if err != nil {
		return nil, err
	}
	r.etcd = l
	return l, nil
}

// memberAddr returns the address that the list of members has for a listener. Clients replace their endpoints by it, so it
// has the advertised host also if the router listens on one address of its own, as behind NAT.
func (r *Router) memberAddr(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	own, _, _ := net.SplitHostPort(r.Addr())
	if advertised, _, err := net.SplitHostPort(r.config.Advertise); err == nil && host == own {
		addr = net.JoinHostPort(advertised, port)
	}
	return r.dialable(addr)
}

func (r *Router) storageBytes(ctx context.Context, n guard.Namespace) uint64 {
	size := r.keyCounts.Size(ctx, n)
	return size.Total().Bytes
}

// EtcdAddr returns the address of the listener for etcd's API, or "" if that listener is off.
func (r *Router) EtcdAddr() string { return r.addrs[protocol.Etcd] }

func (c Config) checkEtcd() error {
	switch {
	case c.EtcdMaxTxnOps < 1 || c.EtcdMaxTxnOps > etcd.MostTxnOps:
		return fmt.Errorf("--etcd-max-txn-ops is %d: give 1 to %d", c.EtcdMaxTxnOps, etcd.MostTxnOps)
	case c.EtcdMaxRequestBytes < 1<<10 || c.EtcdMaxRequestBytes > etcd.MostRequestBytes:
		return fmt.Errorf("--etcd-max-request-bytes is %d: give 1024 to %d", c.EtcdMaxRequestBytes, etcd.MostRequestBytes)
	case c.EtcdProgressInterval < 100*time.Millisecond:
		return fmt.Errorf("--etcd-progress-interval is %v: give at least 100ms", c.EtcdProgressInterval)
	}
	return nil
}
