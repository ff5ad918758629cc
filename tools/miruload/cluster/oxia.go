package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Oxia starts a cluster of Oxia, a key-value store that Miruvor is compared with. The cluster has a coordinator and
// three servers, which do not sync their logs.
func Oxia(ctx context.Context, binary string) (*Cluster, error) {
	c, err := start("oxia", peerGrace)
	if err != nil {
		return nil, err
	}
	if err := c.oxia(ctx, binary); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start Oxia: %w", err)
	}
	return c, nil
}

// oxiaConfig is the start of Oxia's cluster configuration. For a fair comparison, it turns off two kinds of work that
// Miruvor does not do: recording change notifications, and sorting keys as paths.
const oxiaConfig = `namespaces:
  - {name: default, initialShardCount: 16, replicationFactor: 3, notificationsEnabled: false, keySorting: natural}
servers:
`

func (c *Cluster) oxia(ctx context.Context, binary string) error {
	const public, internal, metrics, listeners = 0, 1, 2, 3
	ports, err := listen.FreePorts(listeners * (replicas + 1))
	if err != nil {
		return err
	}
	addr := func(process, listener int) string {
		return fmt.Sprintf("127.0.0.1:%d", ports[process*listeners+listener])
	}
	run := func(n int, kind string, args ...string) error {
		return c.started(kind, fmt.Sprintf("%s-%d", kind, n), binary, append(args, "--log-level=warn",
			"--public-addr="+addr(n, public), "--internal-addr="+addr(n, internal), "--metrics-addr="+addr(n, metrics))...)
	}
	config := []byte(oxiaConfig)
	for n := range replicas {
		config = fmt.Appendf(config, "  - {public: %q, internal: %q}\n", addr(n, public), addr(n, internal))
		dir := filepath.Join(c.dir, fmt.Sprintf("oxia-%d", n))
		if err := run(n, "oxia", "server", "--wal-sync-data=false", "--wal-dir="+dir+"/wal", "--data-dir="+dir+"/db"); err != nil {
			return err
		}
	}
	// Wait until the servers listen before starting Oxia's coordinator. If the coordinator failed to reach a server,
	// its retry backoff would delay the start.
	for n := range replicas {
		if err := c.await(ctx, func(ctx context.Context) error { return listening(ctx, addr(n, public)) }); err != nil {
			return err
		}
	}
	file := filepath.Join(c.dir, "cluster.yaml")
	if err := os.WriteFile(file, config, 0o644); err != nil {
		return err
	}
	status := filepath.Join(c.dir, "status.json")
	if err := run(replicas, "coordinator", "coordinator", "--metadata=file", "--conf="+file, "--file-clusters-status-path="+status); err != nil {
		return err
	}
	c.endpoints = everywhere(addr(0, public))
	return c.await(ctx, func(ctx context.Context) error {
		kv, err := target.Open(ctx, "oxia", target.Options{Endpoints: c.Endpoints("oxia")})
		if err != nil {
			return err
		}
		return kv.Close()
	})
}

func listening(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}
