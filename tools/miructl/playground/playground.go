package playground

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// Playground is a cluster of child processes.
type Playground struct {
	config Config
	plan   plan
	lock   *os.File

	// children maps the name of each daemon to the last process that this playground has started for that daemon.
	children map[string]*proc.Child
	ready    launch.Ready
	reused   bool // true if an earlier run has created the cluster
	// hasDemo is true if the playground's sample namespace exists, and a valid access token for it is saved in a
	// file.
	hasDemo  bool
	stopLogs func()

	stage  atomic.Pointer[stage] // how far the start has come
	saying sync.Mutex            // guards config.Out
}

// New returns a playground after checking that it can start. No process is started yet. The caller must call Stop on
// the result.
func New(c Config) (*Playground, error) {
	if runtime.GOOS != "linux" {
		return nil, fmt.Errorf("stores do not run on %s: use Docker (https://github.com/miruvor/miruvor/blob/main/docs/operations/kubernetes.md#docker)",
			runtime.GOOS)
	}
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	dir, err := c.directory()
	if err != nil {
		return nil, err
	}
	p := &Playground{config: c, children: make(map[string]*proc.Child), stopLogs: func() {}}
	if p.lock, err = lock(dir); err != nil {
		return nil, err
	}
	if err := p.prepare(dir); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *Playground) prepare(dir string) error {
	p.reused = p.config.reused()
	logs, err := raftLogs(dir, p.config.logStartBytes(), p.config.RaftLog == "disk" || p.config.Durability == "disk")
	if err != nil {
		return err
	}
	if p.plan, err = newPlan(p.config, dir, logs); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(dir, "run"), 0o755); err != nil {
		return err
	}
	if p.config.ReadyFile != "" {
		if err := os.Remove(p.config.ReadyFile); err != nil && !os.IsNotExist(err) {
			return fmt.Errorf("remove the old --ready-file: %w", err)
		}
	}
	if err := p.plan.preflight(); err != nil {
		return err
	}
	return p.plan.embedRouters()
}

// Run starts the cluster and monitors its processes until ctx ends. The end of ctx is not an error. Always call Stop
// afterwards.
func (p *Playground) Run(ctx context.Context) error {
	begin := time.Now()
	err := p.startCluster(ctx)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return err
	}
	p.banner(time.Since(begin))
	return p.watch(ctx)
}

func (p *Playground) start(n node) error {
	child, err := proc.Start(n.spec)
	if err != nil {
		return err
	}
	p.children[n.spec.Name] = child
	return nil
}

// rotateLogs starts a goroutine that rotates the daemons' log files. Playground.Stop ends that goroutine.
func (p *Playground) rotateLogs() {
	var files []string
	for _, n := range p.plan.nodes() {
		files = append(files, n.spec.Log)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- (proc.Rotation{}).Run(ctx, files) }()
	p.stopLogs = func() {
		cancel()
		if err := <-done; err != nil {
			p.say("The logs were not rotated: %v", err)
		}
	}
}

func (p *Playground) say(format string, args ...any) {
	p.saying.Lock()
	defer p.saying.Unlock()
	fmt.Fprintf(p.config.Out, format+"\n", args...)
}

// close releases the lock on the data directory. An ephemeral playground first removes its data.
func (p *Playground) close() {
	if p.config.Ephemeral && p.plan.dir != "" {
		p.removeData()
	}
	p.lock.Close()
}

func (p *Playground) removeData() {
	dirs := []string{p.plan.dir}
	for _, s := range p.plan.stores {
		dirs = append(dirs, filepath.Dir(s.raftLogDir))
	}
	for _, dir := range dirs {
		if err := os.RemoveAll(dir); err != nil {
			p.say("Could not remove %s: %v", dir, err)
		}
	}
}

func stores(n int) string {
	if n == 1 {
		return "one store"
	}
	return fmt.Sprintf("%d stores", n)
}
