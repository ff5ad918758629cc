package router

import (
	"context"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

type redis struct {
	protocol *resp.Server
	listener net.Listener
}

func (r *Router) openRedis(port calls.Port, registry *prometheus.Registry) (frontend, error) {
	r.mesh.Register(registry)
	encryption, err := r.config.TLS.ServerConfig()
	if err != nil {
		return nil, err
	}
	store := redisStore{calls: r.calls, scanner: r.scanner, kv: r.kv}
	var combined *resp.Combined
	if r.config.LocalStore != nil && r.ceiling != nil {
		combined = &resp.Combined{MaxOverdraftBytes: r.ceiling.MaxBytes()}
	}
	protocol, err := resp.New(resp.Config{
		Store: store, MaxClients: port.MaxClients, MaxHeldBytes: r.config.RedisMaxHeldBytes,
		MaxCursors: r.config.RedisMaxCursors, AllowFlush: r.config.RedisAllowFlush, Version: version.Release(), Log: r.config.Log,
		SplitMulti: r.config.RedisSplitMulti, MultiKey: r.config.RedisMultiKey, Pipelines: r.config.RedisPipelines, Namespace: port.Namespace,
		Guard: r.guard, EditAccess: r.editAccess, Mesh: r.mesh, Claims: &r.claims, Memory: r.accounts, Combined: combined,
		Recorder: r.recorder, ShardOf: store.shardOf, OpenKill: r.config.AdminActions, Feed: r.watches.Follow, KeyspaceEvents: r.config.RedisKeyspaceEvents,
		LastCounts: r.lastCounts, TLS: encryption, Size: r.keyCounts.Size, Removals: r.evictor.Removals,
		SlowRequest: r.config.SlowRequest,
	})
	if err != nil {
		return nil, err
	}
	l, err := port.OpenUnlimited()
	if err != nil {
		return nil, err
	}
	protocol.Register(registry)
	r.redis = &redis{protocol, l}
	return r.redis, nil
}

func (f *redis) Addr() string { return f.listener.Addr().String() }

// Serve accepts and serves Redis connections until Drain is called.
func (f *redis) Serve() error { return f.protocol.Serve(context.Background(), f.listener) }

// Drain closes the listener, and lets the commands in flight finish until ctx ends.
func (f *redis) Drain(ctx context.Context) {
	f.Close()
	f.protocol.Stop(ctx)
}

func (f *redis) Close() { _ = f.listener.Close() }
