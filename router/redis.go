package router

import (
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

type redis struct {
	protocol *resp.Server
	listener net.Listener
}

// openRedis opens the frontend for Redis clients, unless its address is set to Off.
func (r *Router) openRedis(registry *prometheus.Registry) error {
	if r.config.RedisAddr == Off {
		r.mesh.Handle(eval.ServeOnlyClaims(&r.claims))
		return nil
	}
	r.mesh.Register(registry)
	encryption, err := r.config.TLS.ServerConfig()
	if err != nil {
		return err
	}
	store := redisStore{calls: r.calls, scanner: r.scanner}
	var combined *resp.Combined
	if r.config.LocalStore != nil && r.ceiling != nil {
		combined = &resp.Combined{MaxOverdraftBytes: r.ceiling.MaxBytes()}
	}
	protocol, err := resp.New(resp.Config{
		Store: store, MaxClients: r.config.RedisMaxClients, MaxHeldBytes: r.config.RedisMaxHeldBytes,
		MaxCursors: r.config.RedisMaxCursors, AllowFlush: r.config.RedisAllowFlush, Version: version.Release(), Log: r.config.Log,
		SplitMulti: r.config.RedisSplitMulti, MultiKey: r.config.RedisMultiKey, Pipelines: r.config.RedisPipelines, Namespace: r.config.RedisNamespace,
		Guard: r.guard, EditAccess: r.editAccess, Mesh: r.mesh, Claims: &r.claims, Memory: r.accounts, Combined: combined,
		Recorder: r.recorder, ShardOf: store.shardOf, OpenKill: r.config.AdminActions, Feed: r.watches.Follow, KeyspaceEvents: r.config.RedisKeyspaceEvents,
		LastCounts: r.lastCounts, TLS: encryption, Size: r.keyCounts.Size, Removals: r.evictor.Removals, Counters: r.scanner.ReadCounters,
		SlowRequest: r.config.SlowRequest,
	})
	if err != nil {
		return err
	}
	l, err := r.config.Listen.On(r.config.RedisAddr, "redis-addr")
	if err != nil {
		return err
	}
	l = r.connections.Track(l, load.Redis)
	protocol.Register(registry)
	r.redis = &redis{protocol, l}
	r.frontends = append(r.frontends, r.redis)
	return r.openSentinel(registry)
}

// RedisAddr returns the address on which the router listens for Redis clients, or "" if it does not serve Redis.
func (r *Router) RedisAddr() string {
	if r.redis == nil {
		return ""
	}
	return r.redis.listener.Addr().String()
}

// Serve accepts and serves Redis connections until Drain is called.
func (f *redis) Serve() error { return f.protocol.Serve(context.Background(), f.listener) }

// Drain closes the listener, and lets the commands in flight finish until ctx ends.
func (f *redis) Drain(ctx context.Context) {
	f.Close()
	f.protocol.Stop(ctx)
}

func (f *redis) Close() { _ = f.listener.Close() }
