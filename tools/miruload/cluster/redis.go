package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/internal/listen"
	"github.com/miruvor/miruvor/internal/plural"
)

// Redis starts a master and two replicas that append every write to a file and
// flush it as fsync says: everysec or always. The endpoint is the master's.
func Redis(ctx context.Context, binary, fsync string) (*Cluster, error) {
	c, err := start("redis", peerGrace)
	if err != nil {
		return nil, err
	}
	if err := c.redis(ctx, binary, fsync); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start Redis: %w", err)
	}
	return c, nil
}

func (c *Cluster) redis(ctx context.Context, binary, fsync string) error {
	ports, err := listen.FreePorts(replicas)
	if err != nil {
		return err
	}
	for n, port := range ports {
		name := fmt.Sprintf("redis-%d", n)
		dir := filepath.Join(c.dir, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		args := []string{
			"--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--dir", dir,
			"--appendonly", "yes", "--appendfsync", fsync, "--save", "",
			"--repl-diskless-sync-delay", "0", // only makes the start quicker
		}
		if n > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(ports[0]))
		}
		if err := c.started("redis", name, binary, args...); err != nil {
			return err
		}
	}
	addr := fmt.Sprintf("127.0.0.1:%d", ports[0])
	c.endpoints = everywhere(addr)
	return c.await(ctx, func(ctx context.Context) error { return replicated(ctx, addr) })
}

// replicated succeeds once a write to the master has reached all replicas.
func replicated(ctx context.Context, addr string) error {
	master := redis.NewClient(&redis.Options{
		Addr: addr, PoolSize: 1, MaxRetries: -1, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	defer master.Close()
	pipe := master.Pipeline()
	pipe.Set(ctx, "miruload", "ready", 0)
	waited := pipe.Do(ctx, "WAIT", replicas-1, lookEvery.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	n, err := waited.Int()
	if err == nil && n < replicas-1 {
		err = fmt.Errorf("%d of %s following", n, plural.Of(replicas-1, "replica"))
	}
	return err
}
