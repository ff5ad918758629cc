package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Miruvor returns a new local cluster with a placement driver, three stores and a router. It starts the cluster by
// running `miructl playground` from binDir, with the given flags. Automatic splits are off, so that the number of
// shards stays fixed during a measurement. All other settings are the defaults.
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
	return c.await(ctx, func(ctx context.Context) error {
		ready, err := ReadReady(file)
		if err != nil {
			return err
		}
		c.Processes = ready.Processes()
		c.endpoints = ready.Endpoints
		c.pds = ready.PDs()
		return c.Set(ctx, "split.auto", "off")
	})
}

// Set assigns a value to a setting of a Miruvor cluster. Risky changes normally need the administrator's
// confirmation, which Set always gives.
func (c *Cluster) Set(ctx context.Context, name, value string) error {
	pd, err := c.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	_, err = pd.Placement().ChangeSetting(ctx, &pdpb.SetConfigRequest{Name: name, Value: value, Confirmed: true})
	return err
}

// CreateNamespace creates a namespace with one shard, and adds the given users. Call it only once for a cluster,
// because it replaces the whole list of namespaces.
func (c *Cluster) CreateNamespace(ctx context.Context, name string, users ...*pdpb.User) error {
	pd, err := c.OpenPD()
	if err != nil {
		return err
	}
	defer pd.Close()
	if _, err := pd.EditAccess(ctx, func(p *pdpb.AccessPolicy) error {
		p.Namespaces = []*pdpb.Namespace{{Name: name, Id: 1}}
		p.Users = append(p.Users, users...)
		return nil
	}); err != nil {
		return fmt.Errorf("create a namespace: %w", err)
	}
	return nil
}

// OpenPD returns a client for the placement drivers. The client does not log in as any user, and the caller must
// close it.
func (c *Cluster) OpenPD() (*pdclient.Client, error) {
	credentials, err := c.tls.Client()
	if err != nil {
		return nil, err
	}
	return pdclient.Open(c.pds, pdclient.Options{Credentials: credentials})
}

// Miructl runs a command against a Miruvor cluster, and returns its standard output.
func (c *Cluster) Miructl(ctx context.Context, binDir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(binDir, "miructl"), slices.Concat(args, []string{"--endpoints", c.pds[0]}, c.tlsFlags())...)
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("miructl %s: %w: %s", strings.Join(args, " "), err, &complaint)
	}
	return out, nil
}

// StartMiructl starts a long-running miructl command against a Miruvor cluster. The new process counts as one of the
// cluster's processes, and is stopped with the cluster.
func (c *Cluster) StartMiructl(kind, binDir string, args ...string) (usage.Process, error) {
	args = append([]string{"--endpoints=" + c.Endpoints("miruvor")[0]}, args...)
	if err := c.started(kind, kind, filepath.Join(binDir, "miructl"), args...); err != nil {
		return usage.Process{}, err
	}
	return c.Processes[len(c.Processes)-1], nil
}

// Router holds the addresses of a router.
type Router struct{ GRPC, Redis, HTTP, Etcd, Metrics string }

// AddRouter starts another router for a cluster of Miruvor.
func (c *Cluster) AddRouter(ctx context.Context, binDir string, flags ...string) (Router, error) {
	var planner launch.Planner
	d, r := c.planRouter(&planner)
	if planner.Err != nil {
		return Router{}, planner.Err
	}
	_, port, _ := strings.Cut(r.Redis, ":")
	if err := c.started("router", "router-"+port, filepath.Join(binDir, "miruvor-router"), d.Args(flags...)...); err != nil {
		return Router{}, err
	}
	return r, c.awaitRouter(ctx, r)
}

func (c *Cluster) planRouter(p *launch.Planner) (launch.Daemon, Router) {
	d := p.Router(launch.Daemon{HTTPAddr: "off", PD: c.pds[0]})
	return d, Router{GRPC: d.Addr, Redis: d.RedisAddr, Metrics: d.MetricsAddr}
}

func (c *Cluster) awaitRouter(ctx context.Context, r Router) error {
	config, err := c.tls.ClientConfig()
	if err != nil {
		return err
	}
	client := redis.NewClient(&redis.Options{Addr: r.Redis, TLSConfig: config})
	defer client.Close()
	return c.await(ctx, func(ctx context.Context) error {
		// Send PING only once the port is open. Otherwise the Redis client would print a log message for each failed
		// connection.
		if err := listening(ctx, r.Redis); err != nil {
			return err
		}
		return client.Ping(ctx).Err()
	})
}

// WithRouter starts an additional router, runs the callback with that router, and then stops the router.
func (c *Cluster) WithRouter(ctx context.Context, binDir string, use func(Router) error) error {
	r, err := c.AddRouter(ctx, binDir)
	if err != nil {
		return err
	}
	err = use(r)
	last := len(c.children) - 1
	proc.Stop(context.Background(), c.grace, c.children[last].Running())
	c.children, c.Processes = c.children[:last], c.Processes[:len(c.Processes)-1]
	return err
}
