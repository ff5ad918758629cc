package resp

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/studies/scripts"
)

// work is the operation that is measured in one row of the table.
type work struct {
	name      string
	pipelined int  // the number of commands that each call sends in one pipeline; 0 means 1
	alone     bool // true if a single client runs the operation
	call      func(ctx context.Context, s *server) error
}

const (
	pipelineDepth = 16
	msetKeys      = 10
	limiterTTL    = time.Hour
)

// These workloads imitate `redis-benchmark -r`. Commands such as GET and SET pick a random key each time. HSET, LPUSH
// and ZADD each use one fixed key, which all clients share.
var (
	set = work{name: "SET", call: func(ctx context.Context, s *server) error {
		return s.client.Set(ctx, s.anyKey(), s.value, 0).Err()
	}}
	get = work{name: "GET", call: func(ctx context.Context, s *server) error {
		return s.checkValue(s.client.Get(ctx, s.anyKey()))
	}}
	setPipelined = work{name: "SET, pipelines of 16", pipelined: pipelineDepth, call: func(ctx context.Context, s *server) error {
		pipe := s.client.Pipeline()
		for range pipelineDepth {
			pipe.Set(ctx, s.anyKey(), s.value, 0)
		}
		_, err := pipe.Exec(ctx)
		return err
	}}
	getPipelined = work{name: "GET, pipelines of 16", pipelined: pipelineDepth, call: func(ctx context.Context, s *server) error {
		pipe := s.client.Pipeline()
		var replies [pipelineDepth]*redis.StringCmd
		for i := range replies {
			replies[i] = pipe.Get(ctx, s.anyKey())
		}
		_, err := pipe.Exec(ctx)
		for i := 0; err == nil && i < len(replies); i++ {
			err = s.checkValue(replies[i])
		}
		return err
	}}
	hset = work{name: "HSET", call: func(ctx context.Context, s *server) error {
		return s.client.HSet(ctx, "hash", s.anyKey(), s.value).Err()
	}}
	lpush = work{name: "LPUSH", call: func(ctx context.Context, s *server) error {
		return s.client.LPush(ctx, "list", s.value).Err()
	}}
	zadd = work{name: "ZADD", call: func(ctx context.Context, s *server) error {
		return s.client.Do(ctx, "ZADD", "zset", rand.N(s.keys), s.anyKey()).Err()
	}}
	mset = work{name: "MSET of 10", call: func(ctx context.Context, s *server) error {
		pairs := make([]any, 0, 2*msetKeys)
		for range msetKeys {
			pairs = append(pairs, s.anyKey(), s.value)
		}
		return s.client.MSet(ctx, pairs...).Err()
	}}
	limiter = work{name: "rate limiter in Lua", call: func(ctx context.Context, s *server) error {
		return scripts.RateLimiter.Run(ctx, s.client, []string{"limit:" + s.anyKey()}, limiterTTL.Milliseconds()).Err()
	}}
)

// blockFor returns a workload of BLPOPs that time out. Their latency shows how late the router's timers fire.
func blockFor(timeout time.Duration) work {
	seconds := strconv.FormatFloat(timeout.Seconds(), 'f', -1, 64)
	return work{name: "BLPOP that times out after " + timeout.String(), call: func(ctx context.Context, s *server) error {
		if err := s.client.Do(ctx, "BLPOP", "absent", seconds).Err(); !errors.Is(err, redis.Nil) {
			return errors.Join(errors.New("BLPOP did not time out"), err)
		}
		return nil
	}}
}

func alone(w work) work {
	w.name = "one client: " + w.name
	w.alone = true
	return w
}

func (s *study) load(w work, on *server) *runner.Load {
	l := &runner.Load{
		Name: fmt.Sprintf("%s, %s", w.name, on.name), Cluster: on.cluster, Callers: s.Callers, Pipelined: w.pipelined,
		Call: func(ctx context.Context, _ int) error { return w.call(ctx, on) },
	}
	if w.alone {
		l.Callers = 1
	}
	return l
}
