package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// bank is the workload for cross-shard transactions: clients transfer money between accounts.
//
// The whole run uses the same accounts, which are spread over the shards. A balance may go negative, but the sum of
// all balances never changes. During each fault, clients make transfers through every API of two routers
// (bank_tellers.go), and the test takes backups (bank_backups.go). Every read of all accounts must show the right
// sum, and so must every restored backup. After the fault is repaired, no key may stay locked.
//
// Further accounts are opened and closed, to test ranges (bank_branches.go).
type bank struct {
	cluster *cluster
	// vault is a second cluster, without faults, into which the backups are restored.
	vault *cluster

	writes   counts
	reads    map[string]int // the number of reads through each client interface
	backups  int
	branches branchCounts
	spreadIn int // the round in which the namespace of the branches is spread
	// "routed" holds the totals of the routers' transaction metrics over all faults so far. A fault is left out if a
	// router restarted during it, because a restart resets the metrics.
	routed routerCounts
}

// capital is the sum of all balances. It is not zero, so that a read or a backup that finds nothing has a wrong sum.
const capital = 1_000_000

// These are the keys of the bank's accounts. There are only a few, so that transactions conflict.
//
// Transfers use transferAccounts. MSET and DEL use the separate accounts in "overwritten", whose sum is always zero.
// These two commands ignore the old balances, so they could not preserve the sum of transferAccounts.
var (
	transferAccounts = numbered("bank/account/", 12)
	overwritten      = numbered("bank/overwritten/", 4)
	allAccounts      = slices.Concat(transferAccounts, overwritten)
)

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

func runBank(ctx context.Context, c *cluster, r *rand.Rand) error {
	// Put all of the bank's money into the first account. This write must be on disk before the first fault. No
	// explicit wait is needed, because starting the cluster "vault" below gives the stores enough time to sync.
	if err := c.put(ctx, transferAccounts[0], fmt.Append(nil, capital)); err != nil {
		return err
	}
	if err := cmp.Or(c.padAccounts(ctx), c.foundBranches(ctx)); err != nil {
		return err
	}
	vault, err := c.config.startSmall(ctx, 1, "memory")
	if err != nil {
		return err
	}
	defer vault.stop()
	b := &bank{cluster: c, vault: vault, writes: counts{}, reads: map[string]int{}, spreadIn: (c.config.Rounds + 1) / 2}
	if err := c.runRounds(ctx, r, b.runRound); err != nil {
		return err
	}
	return b.report(ctx)
}

func (b *bank) runRound(ctx context.Context, fault namedFault, r *rand.Rand) (said string, _ error) {
	c := b.cluster
	before, err := c.countAtRouters(ctx)
	if err != nil {
		return "", err
	}
	tellers, err := startTellers(ctx, c, r)
	if err != nil {
		return "", err
	}
	defer tellers.stop()
	clerks, err := startClerks(ctx, c, r, &b.branches, c.round < b.spreadIn)
	if err != nil {
		return "", err
	}
	defer clerks.stop()
	if c.round == b.spreadIn {
		fault.do = besideSpreading(fault.do)
	}
	backups := startBackups(ctx, c)
	defer backups.stop()

	sleepRandom(r, 300, 400)
	said, err = fault.do(ctx, c, r)
	began := time.Now()
	if err == nil {
		err = c.awaitRecovery(ctx)
	}
	mended := time.Since(began).Round(10 * time.Millisecond)
	if err == nil {
		err = c.expect(ctx, "no backup succeeds", backups.succeeded())
	}
	backups.stop()
	if err == nil {
		err = c.expect(ctx, "transactions do not resume", tellers.finish)
	}
	tellers.stop()
	if err == nil {
		err = c.expect(ctx, "the branches do not resume", clerks.finish)
	}
	clerks.stop()
	if err := cmp.Or(tellers.violation(), clerks.violation(), err); err != nil {
		return said, err
	}
	mayLose := fault.class == ofLoss && !c.config.survivesAnyPowerCut()
	restores, err := backups.restores(ctx)
	if err := cmp.Or(err, tellers.checkLedgers(ctx, mayLose), b.checkBackups(ctx, restores), c.expectNoLocks(ctx)); err != nil {
		return said, err
	}

	writes := tellers.addTo(b.reads)
	b.writes.add(writes)
	said = fmt.Sprintf("%s; %v; %s; recovered after %v", said, writes.all(), plural.Of(len(restores), "backup"), mended)
	after, err := c.countAtRouters(ctx)
	if err == nil && slices.Equal(before.pids, after.pids) {
		b.routed.transactions += after.transactions - before.transactions
		b.routed.abortedByOthers += after.abortedByOthers - before.abortedByOthers
		said += fmt.Sprintf("; others aborted %.0f of %.0f transactions", after.abortedByOthers-before.abortedByOthers, after.transactions-before.transactions)
	}
	return said, err
}

// checkBackups restores each backup into b.vault, and checks the restored accounts.
func (b *bank) checkBackups(ctx context.Context, restores []restore) error {
	for _, from := range restores {
		balances, err := b.vault.restore(ctx, from)
		if err != nil {
			return err
		}
		if err := verdict.CheckSum(capital, allAccounts, balances); err != nil {
			return Found{"in a restored backup, " + err.Error()}
		}
		if err := b.vault.checkRestoredBranches(ctx); err != nil {
			return err
		}
		b.backups++
	}
	for _, from := range restores {
		if err := os.RemoveAll(from.dir); err != nil {
			return err
		}
	}
	return nil
}

// expectNoLocks waits until no shard has an unfinished transaction. This tests that the routers clean up every
// abandoned transaction, even if it blocks no other request.
func (c *cluster) expectNoLocks(ctx context.Context) error {
	pd := c.placement()
	defer pd.Close()
	resume := c.promise.pauseTransactions()
	defer resume()
	return c.expect(ctx, "a transaction does not end", func(ctx context.Context) error {
		list, err := pd.Placement().ListTransactions(ctx)
		if unknown := list.GetLeaderless(); len(unknown) > 0 {
			return fmt.Errorf("shards %v have no leader, so their transactions are unknown", unknown)
		}
		for _, s := range list.GetShards() {
			if s.Open > 0 || s.Decisions > 0 {
				return fmt.Errorf("shard %d has %d open, the oldest for %d ms, and keeps %d decisions", s.Shard, s.Open, s.OldestAgeMs, s.Decisions)
			}
		}
		return err
	})
}

// routerCounts holds the routers' transaction metrics. It also holds their process IDs, to detect a restart, which
// resets the metrics.
type routerCounts struct {
	pids []int
	// "transactions" counts the routers' transactions. abortedByOthers counts those that seemed abandoned, and so
	// were aborted on behalf of a store or of a request that waited for their locks.
	transactions, abortedByOthers float64
}

func (c *cluster) countAtRouters(ctx context.Context) (sum routerCounts, _ error) {
	for _, p := range c.routers {
		page, err := scrape.Read(ctx, p.metricsAddr)
		if err != nil {
			return sum, err
		}
		transactions, noTotal := page.Count("miruvor_router_transactions_total")
		aborted, noResolved := page.Count("miruvor_router_transactions_resolved_total", "aborted")
		if err := errors.Join(noTotal, noResolved); err != nil {
			return sum, fmt.Errorf("%s: %w", p.name, err)
		}
		sum.pids = append(sum.pids, p.child.Pid())
		sum.transactions += transactions
		sum.abortedByOthers += aborted
	}
	return sum, nil
}

func (b *bank) report(ctx context.Context) error {
	c := b.cluster
	if err := c.reportSplits(ctx); err != nil {
		return err
	}
	reads := 0
	for _, name := range slices.Sorted(maps.Keys(b.writes)) {
		fmt.Fprintf(c.config.Out, "by %s: %v, %s\n", name, counts{name: b.writes[name]}.all(), plural.Of(b.reads[name], "read"))
		reads += b.reads[name]
	}
	fmt.Fprintf(c.config.Out, "in the rounds without a restart of a router, others aborted %.0f of %.0f transactions\n",
		b.routed.abortedByOthers, b.routed.transactions)
	scans, snapshots, batches := int(b.branches.scans.Load()), int(b.branches.snapshots.Load()), int(b.branches.batches.Load())
	if batches == 0 {
		return errors.New("no cache has got a commit, so whole commits were not tested")
	}
	fmt.Fprintf(c.config.Out, "the rules of the branches held in %s, in %s, and after %s of a cache\n",
		plural.Of(scans, "committed scan"), plural.Of(snapshots, "snapshot"), plural.Of(batches, "update"))
	fmt.Fprintf(c.config.Out, "%s: %v; the sum held in %s and %s\n",
		plural.Of(c.config.Rounds, "round"), b.writes.all(), plural.Of(reads, "read"), plural.Of(b.backups, "restored backup"))
	return nil
}

// addTo adds the clients' read counts to the map "reads". It returns a second map, which counts their writes by
// outcome. Both maps are keyed by the name of the client API.
func (g *tellerGroup) addTo(reads map[string]int) counts {
	writes := counts{}
	for _, t := range g.tellers {
		reads[t.Name] += t.reads
		writes.add(counts{t.Name: history.Counts(t.ledger)})
	}
	return writes
}
