package pairs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// trial tests one pair of faults on a new cluster, in these steps:
//
//  1. Start writing data, and take a snapshot of each volume. Some faults restart a machine from its snapshot.
//  2. Inject the first fault.
//  3. Inject the second fault, while the cluster is still dealing with the first.
//  4. End the temporary faults, and wait for the cluster to recover. If necessary, make the repairs that `miructl
//     cluster health` advises (settle.go).
//  5. Change the leading placement driver, and check that the cluster still works.
//  6. Switch over to the standby, if there is one.
type trial struct {
	ctx    context.Context
	site   Site
	dir    string
	log    io.Writer
	random *rand.Rand

	drivers, stores []*host
	router          *host
	size            int // how many working stores the administrator wants
	// "supervised" lists all machines that the test has created. The test restarts their processes when they exit,
	// unless a fault or a repair keeps them stopped.
	supervised []*host
	mounts     int

	load        *load
	application *application
	etcd        *etcdClient // nil if the router lacks etcd's API
	spreading   *spreading  // nil unless a kind spreads a namespace
	standby     *standby    // nil unless a kind strikes one
	ledger      ledger
	wakeUps     wakeUps
	background  sync.WaitGroup

	strikes     int
	ends        []func()       // each function ends one temporary fault
	requests    []func() error // miructl commands, such as a split, to retry until the cluster accepts them
	lastRequest time.Time
	siteErr     error // a failure to start a process or to set a clock

	outcome Outcome
}

// Violation is an error which says that the cluster has failed a check. Other errors mean that the test itself could
// not run.
type Violation string

func (v Violation) Error() string { return string(v) }

// Run starts a cluster on the machines that site provides, injects the two faults, and checks the result. The
// machines' volumes are created in dir, which must be empty. The caller must stop the cluster's processes afterwards.
func (c Case) Run(ctx context.Context, site Site, dir string, log io.Writer) (Outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	t := &trial{ctx: ctx, site: site, dir: dir, log: log, random: rand.New(rand.NewChaCha8(sha256.Sum256([]byte(c.String()))))}
	t.size = cmp.Or(c.first.replicasBefore, c.second.replicasBefore, Stores)
	if c.first.spreads || c.second.spreads {
		t.spreading = &spreading{tenant: tenant{ctx: ctx}}
	}
	if c.first.followed || c.second.followed {
		t.standby = &standby{}
	}
	defer t.background.Wait()
	defer cancel()
	defer t.removeStandby()
	if err := t.start(); err != nil {
		return Outcome{}, fmt.Errorf("start a cluster: %w", cmp.Or(t.siteErr, err))
	}
	err := t.strikeBoth(c)
	if err == nil {
		err = inOrder(t.settle, t.finishSpreading, t.survivesFailover, func() error { return t.switchToStandby(c.Seed) })
	}
	return t.outcome, cmp.Or(t.siteErr, t.ledger.check(), t.wakeUps.check(c), err, c.judge(t.outcome))
}

func (t *trial) strikeBoth(c Case) error {
	first, second := t.victims(c.Seed)
	if err := t.strike(c.first, first); err != nil {
		return err
	}
	if err := t.await(stepTimeout, func() error { return t.underWay(c.first) }); err != nil {
		return fmt.Errorf("%s does not begin: %w", c.first.name, err)
	}
	switch {
	case c.first.underWay != nil, c.first.spreads:
	case len(t.ends) == 0:
		t.pass(pick(t, 0, 300*time.Millisecond, 2*time.Second))
	default:
		t.pass(pick(t, 0, 2*time.Second, 8*time.Second))
		if underRepair := pick(t, false, false, true); underRepair {
			t.endFaults()
			t.pass(pick(t, 50*time.Millisecond, 300*time.Millisecond))
		}
	}
	if err := t.strike(c.second, second); err != nil {
		return err
	}
	if len(t.ends) > 0 {
		t.pass(pick(t, shortFault, shortFault, longFault))
		t.endFaults()
	}
	t.outcome.Refused = t.await(remedyTakes, t.accepted) != nil
	t.requests = nil
	return nil
}

// victims chooses the store that each of the two faults hits. Each is the leader or a follower of the cluster's first
// shard. The seed selects one of four combinations, so four consecutive seeds cover them all.
func (t *trial) victims(seed uint64) (first, second *host) {
	leads := uint64(ident.PeerID(t.load.knownRoutes()[0].Leader).Store())
	i := max(0, slices.IndexFunc(t.stores, func(h *host) bool { return storeOn(h.dir) == leads }))
	leader, follower, other := t.stores[i], t.stores[(i+1)%len(t.stores)], t.stores[(i+2)%len(t.stores)]
	choice := [][2]*host{{leader, leader}, {leader, follower}, {follower, leader}, {follower, other}}[seed%4]
	return choice[0], choice[1]
}

// strike injects one fault. It writes to every shard just before, so that the fault comes while followers have not
// yet applied the latest writes. It also begins a transaction, which the fault may interrupt.
func (t *trial) strike(k kind, victim *host) error {
	t.background.Go(func() { _ = t.application.transact() })
	written := make(chan struct{})
	t.background.Go(func() {
		defer close(written)
		// A failure is acceptable, because an earlier fault may have made a shard unavailable.
		_ = t.load.writeToEveryShard(valueBytes)
	})
	select {
	case <-written:
	case <-time.After(launch.PollInterval):
	}
	t.logf("%s strikes; the victim is store %d on %s", k.name, storeOn(victim.dir), victim.name)
	t.strikes++
	if t.spreading != nil {
		t.spreading.resumeJobs()
	}
	return k.strike(t, victim)
}

func (t *trial) underWay(k kind) error {
	if err := t.accepted(); err != nil || k.underWay == nil {
		return err
	}
	if shards, err := t.load.shards(); !slices.ContainsFunc(shards, k.underWay) {
		return cmp.Or(err, errors.New("no shard shows it"))
	}
	return nil
}

// A temporary fault calls "lasts" with a function that undoes the fault. The test calls that function when it is time
// for the fault to end.
func (t *trial) lasts(end func()) { t.ends = append(t.ends, end) }

func (t *trial) endFaults() {
	t.logf("the faults that pass by themselves end")
	for _, end := range t.ends {
		end()
	}
	t.ends = nil
}

// request queues an administrator's command, such as a split. trial.await repeats the command until the cluster
// accepts it, so that it takes effect as early as possible.
func (t *trial) request(command func() error) {
	t.requests = append(t.requests, command)
	t.lastRequest = time.Time{}
}

func (t *trial) accepted() error {
	if len(t.requests) > 0 {
		return errors.New("the cluster refuses the command")
	}
	return nil
}

// await waits until "holds" returns nil. Meanwhile it restarts processes that have ended, and retries the miructl
// commands in t.requests until they succeed.
func (t *trial) await(limit time.Duration, holds func() error) error {
	return launch.Await(t.ctx, limit, func(context.Context) error {
		for _, h := range t.supervised {
			t.siteErr = cmp.Or(t.siteErr, h.supervise())
		}
		if time.Since(t.lastRequest) >= healthInterval {
			t.requests = slices.DeleteFunc(t.requests, func(command func() error) bool { return command() == nil })
			t.lastRequest = time.Now()
		}
		return holds()
	})
}

func (t *trial) pass(d time.Duration) {
	_ = t.await(d, func() error { return context.DeadlineExceeded })
}

func (t *trial) logf(format string, args ...any) {
	fmt.Fprintf(t.log, "%s TRIAL %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func pick[T any](t *trial, choices ...T) T { return choices[t.random.IntN(len(choices))] }

func ignoringContext(f func() error) func(context.Context) error {
	return func(context.Context) error { return f() }
}
