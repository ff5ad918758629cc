package cluster

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/listen"
)

// Miruvor starts a placement driver, three stores and a router with default
// settings: the playground of the miructl in binDir, which takes further flags.
func Miruvor(ctx context.Context, binDir string, flags ...string) (*Cluster, error) {
	c, err := start("miruvor", playgroundGrace)
	if err != nil {
		return nil, err
	}
	if err := c.playground(ctx, binDir, flags); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start Miruvor: %w", err)
	}
	return c, nil
}

const readyFile = "ready.json"

func (c *Cluster) playground(ctx context.Context, binDir string, flags []string) error {
	file := filepath.Join(c.dir, readyFile)
	args := append([]string{"playground", "--ephemeral", "--stores=3", "--ready-file=" + file}, flags...)
	if _, err := c.run("playground", filepath.Join(binDir, "miructl"), args...); err != nil {
		return err
	}
	return c.await(ctx, func(context.Context) error {
		ready, err := ReadReady(file)
		c.Processes = ready.Processes()
		c.endpoints = ready.Endpoints
		return err
	})
}

// AddRouter starts a second router for a cluster of Miruvor, and returns its Redis address.
func (c *Cluster) AddRouter(ctx context.Context, binDir string) (string, error) {
	ready, err := ReadReady(filepath.Join(c.dir, readyFile))
	if err != nil {
		return "", err
	}
	ports, err := listen.FreePorts(1)
	if err != nil {
		return "", err
	}
	addr := fmt.Sprintf("127.0.0.1:%d", ports[0])
	err = c.started("router", "router-2", filepath.Join(binDir, "miruvor-router"),
		"--pd="+ready.PD[0].Addr, "--redis-addr="+addr, "--addr=127.0.0.1:0", "--http-addr=off", "--metrics-addr=127.0.0.1:0")
	if err != nil {
		return "", err
	}
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	return addr, c.await(ctx, func(ctx context.Context) error {
		if err := listening(addr); err != nil { // the client would log its failure
			return err
		}
		return client.Ping(ctx).Err()
	})
}
