package router

import (
	"cmp"
	"context"
	"math"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/listen"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/load"
	"github.com/miruvor/miruvor/router/resp"
	"github.com/miruvor/miruvor/router/transact"
	"github.com/miruvor/miruvor/router/watch"
	"github.com/miruvor/miruvor/shard/request"
)

// redis is the frontend for Redis clients.
type redis struct {
	protocol *resp.Server
	listener net.Listener
}

// openRedis opens the frontend, if it has an address.
func (r *Router) openRedis(s *server, registry *prometheus.Registry) error {
	if r.config.RedisAddr == Off {
		return nil
	}
	if err := r.joinRouters(registry); err != nil {
		return err
	}
	encryption, err := r.config.TLS.ServerConfig()
	if err != nil {
		return err
	}
	protocol, err := resp.New(resp.Config{
		Store: redisStore{s}, MaxClients: r.config.RedisMaxClients, MaxHeldBytes: r.config.RedisMaxHeldBytes,
		MaxCursors: r.config.RedisMaxCursors, AllowFlush: r.config.RedisAllowFlush, Version: version.Release(), Log: r.config.Log,
		SplitMulti: r.config.RedisSplitMulti, MultiKey: r.config.RedisMultiKey, Pipelines: r.config.RedisPipelines,
		Guard: r.guard, EditAccess: r.editAccess, Mesh: r.mesh,
		Recorder: r.recorder, ShardOf: redisStore{s}.shardOf, OpenKill: r.config.AdminActions, Feed: redisStore{s}.follow, KeyspaceEvents: r.config.RedisKeyspaceEvents,
		TLS: encryption,
	})
	if err != nil {
		return err
	}
	l, err := listen.TCP(r.config.RedisAddr, "redis-addr")
	if err != nil {
		return err
	}
	l = r.connections.Track(l, load.Redis)
	protocol.Register(registry)
	r.redis = &redis{protocol, l}
	r.frontends = append(r.frontends, r.redis)
	return nil
}

// RedisAddr is where Redis clients reach the router, "" if they do not.
func (r *Router) RedisAddr() string {
	if r.redis == nil {
		return ""
	}
	return r.redis.listener.Addr().String()
}

// Serve serves until Drain.
func (f *redis) Serve() error { return f.protocol.Serve(context.Background(), f.listener) }

// Drain lets commands in flight end, but not beyond ctx.
func (f *redis) Drain(ctx context.Context) {
	f.Close()
	f.protocol.Stop(ctx)
}

func (f *redis) Close() { _ = f.listener.Close() }

// redisStore adapts the router to resp.Store.
type redisStore struct{ *server }

// Start begins a flight. There are no deadlines in the Redis protocol, so each
// request has the default one.
func (s redisStore) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	s.StartUntil(ctx, r, time.Now().Add(s.config.DefaultTimeout), respond)
}

// Timeout is the time of a request of Start.
func (s redisStore) Timeout() time.Duration { return s.config.DefaultTimeout }

// StartUntil is Start for a command that has used a part of its time.
func (s redisStore) StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if d := cmp.Or(request.CheckOwn(r), s.checkServing()); d != nil {
		respond(kvpb.ErrorResponse(d))
		return
	}
	s.dispatcher.Start(ctx, r, deadline, respond)
}

var internalCtx = guard.Trusted(context.Background())

// StartInternal also serves while the router drains, so that running scripts can commit.
func (s redisStore) StartInternal(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
	if r.GetFetchNodes() == nil { // a kind that the check refuses, because no client may send it
		if d := request.CheckOwn(r); d != nil {
			respond(kvpb.ErrorResponse(d))
			return
		}
	}
	if o.FailFast {
		s.dispatcher.StartFailFast(internalCtx, r, s.until(o), respond)
		return
	}
	s.dispatcher.Start(internalCtx, r, s.until(o), respond)
}

// StartWait waits at the key's leader, for a blocking command.
func (s redisStore) StartWait(ctx context.Context, key []byte, seen uint64, respond func(bool, uint64, *kvpb.ErrorDetail)) {
	s.dispatcher.StartWait(ctx, key, seen, func(r *kvpb.Response) {
		respond(r.GetWait().GetChanged(), r.GetWait().GetVersion(), r.GetError())
	})
}

// Scan yields the merged records of all shards until yield has enough.
func (s redisStore) Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	return s.scan(ctx, r, func(m *merge) error {
		for {
			record, err := m.pop()
			if record != nil && !yield(record) {
				return nil
			}
			if record == nil || err != nil {
				return err
			}
		}
	})
}

// DeleteRange deletes keys in steps, without reporting progress.
func (s redisStore) DeleteRange(ctx context.Context, r *kvpb.DeleteRangeRequest) error {
	return s.deleteRange(ctx, r, func(*kvpb.DeleteRangeResponse) error { return nil })
}

// follow is a resp.Feed. It is one watch of all keys, whatever the number of clients.
func (s redisStore) follow(ctx context.Context, send func([]*kvpb.Change)) error {
	// It holds one message without values at a time, and must not wait for slow clients to free memory.
	unlimited := &budget.Budget{Max: math.MaxInt64}
	return s.watches.Watch(guard.Trusted(ctx), &kvpb.WatchRequest{KeysOnly: true}, watch.Sink{
		Budget: unlimited,
		Send: func(m *kvpb.WatchResponse, charged int) error {
			send(m.Changes)
			unlimited.Release(charged)
			return nil
		},
	})
}

// Ready reports whether the router has routes.
func (s redisStore) Ready() bool { return s.cache.Table() != nil }

// shardOf returns zero without routes.
func (s redisStore) shardOf(key []byte) ident.ShardID {
	if table := s.cache.Table(); table != nil {
		return table.Find(key).Shard
	}
	return 0
}

// Status tells the state of the routes.
func (s redisStore) Status() resp.Status {
	st := resp.Status{Inflight: s.dispatcher.Inflight(), RoutesAge: -time.Millisecond}
	table := s.cache.Table()
	if table == nil {
		return st
	}
	st.RoutesVersion = table.Version.GetCounter()
	st.RoutesAge = time.Since(table.Learned)
	for _, route := range table.Routes() {
		st.Shards++
		if route.Leader != 0 {
			st.ShardsWithLeader++
		}
		if copies := len(route.Stores); st.Copies == 0 || copies < st.Copies {
			st.Copies = copies
		}
	}
	return st
}
