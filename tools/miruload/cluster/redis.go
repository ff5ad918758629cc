package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/text/plural"
)

// Redis starts a master and two replicas with append-only files. The argument fsync is the value of appendfsync:
// "everysec" or "always". The cluster's only endpoint is the master. The binary may also be a Valkey server.
func Redis(ctx context.Context, binary, fsync string) (*Cluster, error) {
	return startReplicated(ctx, "redis", binary, replicas,
		"--appendonly", "yes", "--appendfsync", fsync, "--save", "",
		"--repl-diskless-sync-delay", "0") // this setting only makes the start quicker
}

// Kvrocks starts a Kvrocks master and two replicas. If syncs is true, each server syncs RocksDB's log after every
// write. Otherwise the servers have their default settings, and do not sync.
func Kvrocks(ctx context.Context, binary string, syncs bool) (*Cluster, error) {
	if syncs {
		return startReplicated(ctx, "kvrocks", binary, replicas, "--rocksdb.write_options.sync", "yes")
	}
	return startReplicated(ctx, "kvrocks", binary, replicas)
}

// SingleKvrocks starts one Kvrocks server without replicas.
func SingleKvrocks(ctx context.Context, binary string) (*Cluster, error) {
	return startReplicated(ctx, "kvrocks", binary, 1)
}

// startReplicated starts a master and its replicas. The binary must accept the flags of redis-server.
func startReplicated(ctx context.Context, kind, binary string, servers int, flags ...string) (*Cluster, error) {
	c, err := start(kind, peerGrace)
	if err != nil {
		return nil, err
	}
	if err := c.replicate(ctx, kind, binary, servers, flags); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start %s: %w", binary, err)
	}
	return c, nil
}

func (c *Cluster) replicate(ctx context.Context, kind, binary string, servers int, flags []string) error {
	ports, err := listen.FreePorts(servers)
	if err != nil {
		return err
	}
	for n, port := range ports {
		name := fmt.Sprintf("%s-%d", kind, n)
		dir := filepath.Join(c.dir, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		args := append([]string{"--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--dir", dir}, flags...)
		if n > 0 {
			args = append(args, "--slaveof", fmt.Sprint("127.0.0.1 ", ports[0]))
		}
		if err := c.started(kind, name, binary, args...); err != nil {
			return err
		}
	}
	addr := fmt.Sprintf("127.0.0.1:%d", ports[0])
	c.endpoints = everywhere(addr)
	if servers == 1 {
		return c.await(ctx, func(ctx context.Context) error { return listening(ctx, addr) })
	}
	return c.await(ctx, func(ctx context.Context) error { return replicated(ctx, addr) })
}

// replicated writes a key on the Redis master at addr, and returns an error unless all replicas confirm the write.
func replicated(ctx context.Context, addr string) error {
	// Create the Redis client only once the port is open. Otherwise it would print a log message for each failed
	// connection.
	if err := listening(ctx, addr); err != nil {
		return err
	}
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
