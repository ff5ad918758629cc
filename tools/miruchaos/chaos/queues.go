package chaos

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// queueNamespace is the name of the workload's namespace, which has one shard.
const queueNamespace = "queues"

// queues is the workload that tests Redis collections.
//
// It creates five kinds of queue and a large hash for each fault that the test injects. Clients use them through two
// routers (queues_workers.go). After the fault is repaired, each producer makes a final push. The blocked consumers
// must then wake up and empty the queues. Each element must have been delivered once.
type queues struct {
	cluster *cluster
	counts  map[string]verdict.QueueCounts // the counts for each kind of queue
	reads   int                            // how often clients have read the workload's large Redis hash, summed over all faults
}

func runQueues(ctx context.Context, c *cluster, r *rand.Rand) error {
	if c.config.InNamespace {
		if err := c.createNamespaces(ctx, keyspace.Namespace{Name: queueNamespace}); err != nil {
			return fmt.Errorf("create a namespace: %w", err)
		}
	}
	q := &queues{cluster: c, counts: map[string]verdict.QueueCounts{}}
	if err := c.runRounds(ctx, r, q.runRound); err != nil {
		return err
	}
	return q.report(ctx)
}

func (q *queues) runRound(ctx context.Context, fault namedFault, r *rand.Rand) (said string, _ error) {
	c := q.cluster
	workers, err := startWorkers(ctx, c, r)
	if err != nil {
		return "", err
	}
	defer workers.stop()

	sleepRandom(r, 300, 400)
	said, err = fault.do(ctx, c, r)
	began := time.Now()
	if err == nil {
		err = c.awaitRecovery(ctx)
	}
	mended := time.Since(began).Round(10 * time.Millisecond)
	if err == nil {
		err = c.expect(ctx, "the calls do not resume", workers.finish)
	}
	if err == nil {
		err = workers.awaitDrained(ctx)
	}
	workers.stopCalls()
	if err == nil && c.config.InNamespace {
		err = workers.outdateCache(ctx, r)
	}
	if err := cmp.Or(workers.violation(), err); err != nil {
		return said, err
	}
	if err := cmp.Or(workers.checkQueues(ctx), c.expectNoLocks(ctx)); err != nil {
		return said, err
	}
	return fmt.Sprintf("%s; %v; recovered after %v", said, q.add(workers), mended), nil
}

// add is called after the clients in g have run during one fault. It adds their counts of pushes, pops and reads to
// the test's totals. It returns g's counts, summed over all queues.
func (q *queues) add(g *workerGroup) (round verdict.QueueCounts) {
	for _, each := range g.queues {
		sum := q.counts[each.Name]
		sum.Add(each.verdict.Counts())
		q.counts[each.Name] = sum
		round.Add(each.verdict.Counts())
	}
	reads, _ := g.hashVerdict.Result() // Ignore the error, which g.violation has already checked.
	q.reads += reads
	return round
}

func (q *queues) report(ctx context.Context) error {
	c := q.cluster
	if err := c.reportSplits(ctx); err != nil {
		return err
	}
	var sum verdict.QueueCounts
	for _, name := range slices.Sorted(maps.Keys(q.counts)) {
		fmt.Fprintf(c.config.Out, "by %s: %v\n", name, q.counts[name])
		sum.Add(q.counts[name])
	}
	fmt.Fprintf(c.config.Out, "%s: %v; no element came out twice, and %s showed a whole hash or none\n",
		plural.Of(c.config.Rounds, "round"), sum, plural.Of(q.reads, "read"))
	return nil
}
