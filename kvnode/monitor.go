package kvnode

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// monitored lists the methods of the store that the monitor uses to collect problems and to react to them.
type monitored interface {
	Problems() []*pdpb.StoreProblem
	DiskProblem() *pdpb.StoreProblem
	SetDiskRoom(peerpb.DiskRoom)
	SetDiskTight(bool)
	Fail(error)
}

// monitor collects a store's problems. The log, the metric miruvor_store_problem and the reports to the
// placement driver all take the problems from the monitor.
type monitor struct {
	store monitored
	disk  diskGuard
	log   *slog.Logger
	// kernel identifies the running OS kernel. All processes on one machine have the same value, even in different
	// containers.
	kernel string
	// changed is called when a problem begins or ends.
	changed func()

	// latest holds the disk usage and the problems that the last periodic check found. The message is replaced, never
	// modified.
	latest atomic.Pointer[pdpb.StoreStats]
	// failure is the fault that stops the store. It is nil while the store runs.
	failure atomic.Pointer[error]
}

// startMonitor checks the store for problems once, and then periodically in the background until ctx ends.
func (n *Node) startMonitor(ctx context.Context) {
	n.monitor = &monitor{
		store: withNodeProblems{n.store, n}, log: n.config.Log, changed: func() { signal(n.reportNow) },
		disk:   diskGuard{dataDir: filepath.Join(n.config.DataDir, "db"), logDir: n.log.dir, measure: diskspace.Of, capacity: n.config.Capacity},
		kernel: client.KernelID(),
	}
	if e, ok := n.engine.(interface{ DiskReserve() diskspace.Reserve }); ok {
		n.monitor.disk.reserve = e.DiskReserve
	}
	n.monitor.check()
	n.monitor.register(n.config.Metrics)
	n.loops.Go(func() { n.monitor.run(ctx) })
}

// freeBytes is the free space of the data disk at the last check.
func (n *Node) freeBytes() uint64 { return n.monitor.latest.Load().AvailableBytes }

func (m *monitor) register(r prometheus.Registerer) {
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_disk_capacity_bytes", Help: "Size of the data disk, or --capacity if that is less.",
	}, func() float64 { return float64(m.latest.Load().GetCapacityBytes()) })
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_disk_free_bytes", Help: "Free space of the data disk, or what the store's files leave of --capacity if that is less.",
	}, func() float64 { return float64(m.latest.Load().GetAvailableBytes()) })
	for _, kind := range pdpb.ProblemKinds() {
		promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
			Name: "miruvor_store_problem", ConstLabels: prometheus.Labels{"kind": kind},
			Help: "1 while the store has a problem of this kind; its log names cause and remedy.",
		}, func() float64 {
			if m.stats().HasProblem(kind) {
				return 1
			}
			return 0
		})
	}
}

func (m *monitor) run(ctx context.Context) {
	tick := time.NewTicker(monitorInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			m.check()
		}
	}
}

// check measures the disk, tells the store how much space is left, and logs each problem that has begun or ended.
func (m *monitor) check() {
	problems, err := m.disk.check()
	m.store.SetDiskRoom(m.disk.room)
	m.store.SetDiskTight(m.disk.tight)
	now := &pdpb.StoreStats{
		CapacityBytes: m.disk.space.CapacityBytes, AvailableBytes: m.disk.space.FreeBytes, DiskLow: m.disk.low,
		Problems: append(m.store.Problems(), problems...), Kernel: m.kernel,
	}
	before := m.latest.Swap(now)
	if err != nil {
		m.store.Fail(err)
		return
	}
	for _, p := range now.Problems {
		if !before.HasProblem(p.Kind) {
			m.log.Error("this store has a problem", "kind", p.Kind, "what", p.What, "todo", p.Todo)
			m.changed()
		}
	}
	for _, p := range before.GetProblems() {
		if !now.HasProblem(p.Kind) {
			m.log.Info("a problem of this store has ended", "kind", p.Kind)
			m.changed()
		}
	}
}

// stats returns the store's disk usage and problems, based on the last periodic check. The caller may modify the
// result.
func (m *monitor) stats() *pdpb.StoreStats {
	s := proto.CloneOf(m.latest.Load())
	// Add the store's current disk problem, if it is not listed yet. The periodic check may have missed it, because a
	// hung disk can block that check.
	if p := m.store.DiskProblem(); p != nil && !s.HasProblem(pdpb.ProblemDiskHung, p.Kind) {
		s.Problems = append(s.Problems, p)
	}
	if err := m.failure.Load(); err != nil {
		s.Problems = []*pdpb.StoreProblem{{Kind: pdpb.ProblemFailed, What: (*err).Error(), Todo: "remove the cause, then start it again"}}
	}
	return s
}
