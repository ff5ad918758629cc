package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/history"
)

// Run starts a cluster, and injects c.Rounds faults one after another while a workload runs. It returns an error of
// type Found if the cluster violated a guarantee, and another error if the test could not run.
func Run(ctx context.Context, c Config) error {
	fmt.Fprintf(c.Out, "seed %d\n", c.Seed)
	// If the test changes durability settings, put the Raft logs on a real tmpfs. When raft.log changes to "disk", a
	// store moves its log to the data disk only if the log is really in memory.
	if c.Changes {
		var err error
		if c.logRoot, err = os.MkdirTemp("/dev/shm", "miruchaos-"); err != nil {
			return err
		}
		defer os.RemoveAll(c.logRoot)
	}
	c.etcd = true
	cluster, err := start(ctx, c)
	if err != nil {
		return err
	}
	defer cluster.stop()
	if cluster.promise, err = startPromise(ctx, cluster); err != nil {
		return err
	}
	defer cluster.promise.stop()
	if err := cluster.createNamespaces(ctx, countedNamespaces...); err != nil {
		return fmt.Errorf("create a namespace: %w", err)
	}
	if cluster.etcd, err = startEtcd(ctx, cluster); err != nil {
		return fmt.Errorf("create an etcd: %w", err)
	}
	defer cluster.etcd.stop()
	r := rand.New(rand.NewPCG(c.Seed, 0))
	if err := runWorkload(ctx, cluster, r); err != nil {
		return err
	}
	if err := cluster.etcd.finish(ctx); err != nil {
		return err
	}
	cluster.etcd.report()
	if c.Combined {
		if err := cluster.reportLocalReads(ctx); err != nil {
			return err
		}
	}
	return cluster.checkCounters(ctx, r)
}

func runWorkload(ctx context.Context, cluster *cluster, r *rand.Rand) error {
	c := &cluster.config
	if c.Bank {
		return runBank(ctx, cluster, r)
	}
	if c.Backups {
		return runChain(ctx, cluster, r)
	}
	if c.Changes {
		return runChanges(ctx, cluster, r)
	}
	if c.Queues {
		return runQueues(ctx, cluster, r)
	}
	if c.Pipelines {
		return runPipelines(ctx, cluster, r)
	}
	sum := counts{}
	for n := range cluster.rounds(ctx) {
		cluster.round = n + 1
		next := c.nextFault(n, r)
		round := round{cluster: cluster, protocols: c.Protocols, number: n + 1}
		err := cluster.etcd.beside(ctx, next, r, func(next namedFault) error { return round.run(ctx, next.do, r) })
		if err := errors.Join(err, cluster.promise.violation()); err != nil {
			if ctx.Err() == nil {
				cluster.showLogs()
			}
			return fmt.Errorf("round %d, %s: %w", n+1, cmp.Or(round.said, next.name), err)
		}
		fmt.Fprintf(c.Out, "round %d: %s; %v; recovered after %v\n", n+1, round.said, round.counts.all(), round.mended.Round(10*time.Millisecond))
		sum.add(round.counts)
	}
	for _, protocol := range c.Protocols {
		if sum[protocol].Acknowledged == 0 {
			return fmt.Errorf("no write by %s was acknowledged in %s, so the protocol was not tested", protocol, plural.Of(c.Rounds, "round"))
		}
	}
	if err := cluster.reportSplits(ctx); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(sum)) {
		fmt.Fprintf(c.Out, "by %s: %v\n", name, counts{name: sum[name]}.all())
	}
	cluster.reportObservers()
	fmt.Fprintf(c.Out, "%s: %v; every history is linearizable\n", plural.Of(c.Rounds, "round"), sum.all())
	return nil
}

// maxRoundsForASplit is the length up to which a run is extended until a split has ended.
const maxRoundsForASplit = 10

// rounds counts up to Config.Rounds. Faults can cancel every split of a short run, so it raises that number while no
// split has ended.
func (c *cluster) rounds(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := 0; n < c.config.Rounds && yield(n); n++ {
			if !c.config.Splits || n+1 < c.config.Rounds || c.config.Rounds >= maxRoundsForASplit {
				continue
			}
			if routes, err := c.routes(ctx); err != nil || len(routes) == c.config.Shards {
				c.config.Rounds++
			}
		}
	}
}

// runRounds calls the given function in each round, with the next fault to test. It prints the
// description that each call returns, and stops at the first error.
func (c *cluster) runRounds(ctx context.Context, r *rand.Rand, run func(context.Context, namedFault, *rand.Rand) (said string, _ error)) error {
	for n := range c.rounds(ctx) {
		c.round = n + 1
		next := c.config.nextFault(n, r)
		var said string
		err := c.etcd.beside(ctx, next, r, func(next namedFault) (err error) {
			said, err = run(ctx, next, r)
			return err
		})
		if err := errors.Join(err, c.promise.violation()); err != nil {
			if ctx.Err() == nil {
				c.showLogs()
			}
			return fmt.Errorf("round %d, %s: %w", c.round, cmp.Or(said, next.name), err)
		}
		fmt.Fprintf(c.config.Out, "round %d: %s\n", c.round, said)
	}
	return nil
}

// nextFault chooses the run's n-th fault, counted from 0. It wraps the fault with extra test activity, such as
// concurrent writes that exercise the namespaces' usage counters. After some faults, the wrapper also stops a store,
// if the placement driver says that this is safe.
func (c *Config) nextFault(n int, r *rand.Rand) namedFault {
	i := r.IntN(len(c.Faults))
	if c.InOrder {
		i = n % len(c.Faults)
	}
	next := faultNamed(c.Faults[i])
	if c.Splits {
		next.do = besideSplits(next.do)
	}
	if c.Combined {
		next.do = countingLocalReads(next.do)
	}
	next.do = thenStop(besideCountedWrites(next.do))
	return next
}

// counts holds call outcomes by protocol.
type counts map[string]history.Counts

func (c counts) add(more counts) {
	for protocol, n := range more {
		sum := c[protocol]
		c[protocol] = history.Counts{
			Acknowledged: sum.Acknowledged + n.Acknowledged, Unknown: sum.Unknown + n.Unknown, Refused: sum.Refused + n.Refused,
		}
	}
}

func (c counts) all() string {
	var sum history.Counts
	for _, n := range c {
		sum.Acknowledged += n.Acknowledged
		sum.Unknown += n.Unknown
		sum.Refused += n.Refused
	}
	return fmt.Sprintf("%s acknowledged, %d unknown, %s refused", plural.Of(sum.Acknowledged, "write"), sum.Unknown, plural.Of(sum.Refused, "call"))
}

// round is one iteration of the test: it injects and repairs one fault under load, and holds the results.
type round struct {
	cluster   *cluster
	protocols []string
	number    int

	said   string
	counts counts
	mended time.Duration
}

// checkTimeout bounds the linearizability check of one key.
const checkTimeout = 30 * time.Second

func (n *round) run(ctx context.Context, do fault, r *rand.Rand) error {
	group, err := startCallers(ctx, n.cluster, n.protocols, n.number, r)
	if err != nil {
		return err
	}
	sleepRandom(r, 100, 400)
	observers, err := startObservers(ctx, n.cluster, n.protocols, n.number, r)
	if err != nil {
		group.stop()
		return err
	}
	defer observers.stop()
	n.said, err = do(ctx, n.cluster, r)
	began := time.Now()
	if err == nil {
		err = group.readAll(ctx, n.protocols) // read once under load, and again below after the clients have stopped
	}
	group.stop()
	if err == nil {
		err = group.readAll(ctx, n.protocols)
	}
	n.counts = group.history.Counts()
	if findings := group.history.Judge(checkTimeout); len(findings) > 0 {
		return errors.Join(err, found(findings))
	}
	if keys := n.cluster.writtenOnce; err == nil && len(keys) > 0 {
		err = n.cluster.audit(ctx, auditPrefix, keys)
	}
	if err == nil {
		err = n.cluster.awaitRecovery(ctx)
	}
	n.mended = time.Since(began)
	if err == nil {
		err = observers.check(ctx)
	}
	return err
}

// "found" turns the findings of the linearizability check into an error. If any key's history is not linearizable, the
// error has the type Found. If all findings are only timeouts, it is a plain error.
func found(findings []history.Finding) error {
	var b strings.Builder
	broken := false
	for _, f := range findings {
		if f.Undecided {
			fmt.Fprintf(&b, "the check of the history of %s timed out after %v\n", f.Key, checkTimeout)
			continue
		}
		broken = true
		fmt.Fprintf(&b, "the history of %s is not linearizable; its last calls, as they ended:\n", f.Key)
		for _, c := range f.Calls {
			fmt.Fprintf(&b, "  caller %d %12d %20d %+v -> %+v\n", c.ClientId, c.Call, c.Return, c.Input, c.Output)
		}
	}
	if broken {
		return Found{b.String()}
	}
	return errors.New(b.String())
}
