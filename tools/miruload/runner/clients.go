package runner

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Connect opens a client of the named kind, such as "miruvor" or "etcd". The Runner closes the client during its
// cleanup.
func (r *Runner) Connect(ctx context.Context, name string, options target.Options) (target.KV, error) {
	kv, err := target.Open(ctx, name, options)
	if err == nil {
		r.Defer(func() { _ = kv.Close() })
	}
	return kv, err
}

// ConnectGo opens a Go client that uses all routers of a Miruvor cluster. The Runner closes the client during its
// cleanup.
func (r *Runner) ConnectGo(ctx context.Context, to *cluster.Cluster) (target.KV, error) {
	credentials, err := to.TLS().Client()
	if err != nil {
		return nil, err
	}
	return r.Connect(ctx, "miruvor", target.Options{Endpoints: to.Endpoints("miruvor"), Credentials: credentials})
}

// ConnectRedis opens a pool of Redis connections. The Runner closes it.
func (r *Runner) ConnectRedis(options *redis.Options) *redis.Client {
	pool := redis.NewClient(options)
	r.Defer(func() { _ = pool.Close() })
	return pool
}

// RedisOptions returns the options for a benchmark's Redis client. The client never retries a command, and skips
// optional setup commands such as CLIENT SETINFO.
func RedisOptions(addr string, connections int) *redis.Options {
	return &redis.Options{
		Addr: addr, PoolSize: connections, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// CheckSum fails unless the counters under the keys add up to the expected sum. A missing key counts as 0.
func CheckSum(ctx context.Context, c *redis.Client, keys []string, want int) error {
	values, err := c.MGet(ctx, keys...).Result()
	if err != nil {
		return err
	}
	sum := 0
	for _, value := range values {
		n, _ := strconv.Atoi(fmt.Sprint(value))
		sum += n
	}
	if sum != want {
		return fmt.Errorf("safety violation: the counters add up to %d, want %d", sum, want)
	}
	return nil
}

// WriteBatch sends a batch, and fails unless each of its writes has succeeded.
func WriteBatch(ctx context.Context, kv *client.Client, batch []client.Op) error {
	_, err := kv.BatchWrite(ctx, batch...)
	return err
}
