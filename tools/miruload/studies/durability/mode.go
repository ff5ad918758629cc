package durability

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	valueBytes = 100
	// readKeys is the number of keys that the gets read. These keys are never overwritten, and are enough to reach
	// every shard.
	readKeys = 256
	// besideWriters is the number of goroutines that write in the background during a measurement of reads. With this
	// many writers, the stores sync their disks continuously.
	besideWriters = 16
	fillers       = 1024
)

// mode is a cluster with one combination of durability settings, together with a client for that cluster.
type mode struct {
	name   string
	layout cluster.Layout

	// The remaining fields are set when the cluster is started.
	cluster *cluster.Cluster
	kv      target.KV
	// The field "keys" is the number of keys for the puts. With 1000, for example, the puts write keys 0 to 999. The
	// gets read separate keys, from number 1000 on.
	keys  int
	value []byte
}

// modes returns a cluster of the layout for each mode, beginning with the default.
func (s *study) modes(l cluster.Layout) []*mode {
	fast, disk, before := l, l, l
	fast.WALSync = "interval"
	disk.LogOnDisk = true
	before.BinDir = s.Before
	modes := []*mode{{name: "default", layout: l}, {name: "fast", layout: fast}, {name: "disk", layout: disk}}
	if s.Before != "" {
		modes = append(modes, &mode{name: "default of --before", layout: before})
	}
	return modes
}

// start starts the cluster and connects to it. It then gives an initial value to every key that the benchmark will
// read or write.
func (m *mode) start(ctx context.Context, s *study) (err error) {
	if m.cluster, err = s.StartSmall(ctx, m.layout); err != nil {
		return err
	}
	if m.kv, err = s.ConnectGo(ctx, m.cluster); err != nil {
		return err
	}
	m.keys = s.Keys
	m.value = make([]byte, valueBytes)
	workload.Filler(m.value, 1)

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillers)
	for n := 0; n < m.keys+readKeys && ctx.Err() == nil; n++ {
		group.Go(func() error { return m.kv.Put(ctx, key(n), m.value) })
	}
	return group.Wait()
}

func key(n int) []byte { return fmt.Appendf(nil, "key:%012d", n) }

func (m *mode) put(ctx context.Context, _ int) error {
	return m.kv.Put(ctx, key(rand.N(m.keys)), m.value)
}

func (m *mode) get(ctx context.Context, _ int) error {
	k := key(m.keys + rand.N(readKeys))
	got, _, err := m.kv.Get(ctx, k)
	if err == nil && !bytes.Equal(got, m.value) {
		return fmt.Errorf("safety violation: %s holds %q, not what was written", k, got)
	}
	return err
}

// work is the operation that is measured in one row of the table.
type work struct {
	name    string
	call    func(*mode, context.Context, int) error
	callers int
	writers int // the number of background writers, which are not measured
}

func (s *study) works() (all []work) {
	for _, n := range s.Callers {
		all = append(all, work{"put, " + plural.Of(n, "caller"), (*mode).put, n, 0})
	}
	return append(all,
		work{"get, 1 caller", (*mode).get, 1, 0},
		work{fmt.Sprintf("get, 1 caller beside %d writers", besideWriters), (*mode).get, 1, besideWriters})
}

func (m *mode) load(w work) *runner.Load {
	l := &runner.Load{
		Name: w.name + ", " + m.name, Cluster: m.cluster, Callers: w.callers,
		Call: func(ctx context.Context, caller int) error { return w.call(m, ctx, caller) },
	}
	if w.writers > 0 {
		l.Beside = &runner.Load{Callers: w.writers, Call: m.put}
	}
	return l
}
