package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Cluster is a running cluster. The caller must Stop it.
type Cluster struct {
	Processes []usage.Process
	// Machines describes each machine that is reached by ssh.
	Machines []string
	// StoreMetrics and RouterMetrics have the metrics addresses of the stores and routers that Daemons has started.
	StoreMetrics, RouterMetrics []string

	endpoints func(target string) []string
	combined  Router   // the router in the first store's process, if Layout.Combined is set
	pds       []string // the placement drivers' addresses; empty for systems other than Miruvor
	dir       string
	grace     time.Duration // how long a process may take to stop before it is killed
	children  []*proc.Child
	hosts     []*host
	proxies   []*delay.Proxy
	tls       tlsconfig.Files
}

// Endpoints lists the addresses for a kind of client, such as "miruvor-redis". The list is empty if the cluster does
// not serve that client's protocol.
func (c *Cluster) Endpoints(target string) []string { return c.endpoints(target) }

// Dir returns the temporary directory with the processes' log files. For a system other than Miruvor, the directory
// also holds the data.
func (c *Cluster) Dir() string { return c.dir }

// Cluster.endpoints is a function that returns the server addresses for a kind of client. "everywhere" builds such a
// function for a cluster whose clients all use the same addresses.
func everywhere(addrs ...string) func(string) []string {
	return func(string) []string { return addrs }
}

// start is the first step of starting any cluster. It creates a temporary directory and returns an empty Cluster. The
// caller then starts the processes.
func start(name string, grace time.Duration) (*Cluster, error) {
	dir, err := os.MkdirTemp("", "miruload-"+name+"-")
	if err != nil {
		return nil, err
	}
	return &Cluster{dir: dir, grace: grace}, nil
}

// run starts one process, whose output goes to a log file in the cluster's directory.
func (c *Cluster) run(name, binary string, args ...string) (*proc.Child, error) {
	child, err := proc.Start(proc.Spec{
		Name: name, Path: binary, Args: args, Log: filepath.Join(c.dir, name+".log"),
	})
	if err == nil {
		c.children = append(c.children, child)
	}
	return child, err
}

// The method "started" launches a server process. It adds the process to c.Processes, so that the benchmark measures
// the process's CPU time.
func (c *Cluster) started(kind, name, binary string, args ...string) error {
	child, err := c.run(name, binary, args...)
	if err == nil {
		c.Processes = append(c.Processes, usage.Process{Kind: kind, PID: child.Pid()})
	}
	return err
}

const (
	startTimeout = time.Minute
	lookEvery    = launch.PollInterval

	// A process is killed if it does not stop within its grace period. playgroundGrace is long, because `miructl
	// playground` must stop its daemons and clean up. peerGrace is for all other processes, such as etcd and Redis,
	// which need no clean shutdown.
	playgroundGrace = 15 * time.Second
	peerGrace       = time.Second
)

func (c *Cluster) await(ctx context.Context, ready func(context.Context) error) error {
	return c.Await(ctx, startTimeout, ready)
}

// Await repeats the callback until the callback succeeds. It fails if one of the cluster's processes exits, or if the
// timeout passes.
func (c *Cluster) Await(ctx context.Context, timeout time.Duration, ready func(context.Context) error) error {
	err := launch.Await(ctx, timeout, func(ctx context.Context) error {
		err := ready(ctx)
		if err == nil {
			return nil
		}
		if err := c.CheckRunning(); err != nil {
			return launch.Fatal(err)
		}
		return fmt.Errorf("not ready: %w", err)
	})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return err
}

// CheckRunning fails if one of the cluster's processes has ended. The error has the end of that process's log.
func (c *Cluster) CheckRunning() error {
	for _, child := range c.children {
		if how, ended := child.Ended(); ended {
			return fmt.Errorf("%s ended (%s):\n%s", child.Spec.Name, how, proc.Tail(child.Spec.Log, 10))
		}
	}
	for _, h := range c.hosts {
		if err := h.checkRunning(); err != nil {
			return err
		}
	}
	return nil
}

// Stop ends all processes and removes their data. It may be called again.
func (c *Cluster) Stop() {
	var closing sync.WaitGroup
	for _, h := range c.hosts {
		closing.Go(h.close)
	}
	closing.Wait()
	c.hosts = nil
	for _, p := range c.proxies {
		p.Close()
	}
	c.proxies = nil

	var running []proc.Running
	for _, child := range c.children {
		if _, ended := child.Ended(); !ended {
			running = append(running, child.Running())
		}
	}
	proc.Stop(context.Background(), c.grace, running...)
	c.children = nil
	_ = os.RemoveAll(c.dir) // if the removal fails, only temporary files are left behind
}
