package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// chainRun is the workload that tests a continuous backup, and a standby cluster that is fed from it. The backup
// writes a chain: a full backup followed by incremental backups (deltas).
//
// The backup runs for the whole test. Clients transfer money, and create and remove keys and collection elements
// (chain_writers.go). During each fault, the test also kills the processes that write the backup and feed the
// standby. Afterwards it restores every new delta, and checks the following:
//
//   - The balances have the right sum.
//   - The keys and elements are exactly those that existed when the delta was taken.
//   - The last delta and the standby match the live cluster.
//   - The chain has ended if and only if a recovery may have lost writes.
//   - The etcd of each delta, and of the promoted standby, has jumped and keeps the revisions of its keys.
type chainRun struct {
	cluster *cluster
	// vault is a second cluster, into which the backups are restored.
	vault    *cluster
	follower *follower
	standby  *standby
	writers  []*itemWriter

	// capital is the expected sum of the balances. It changes if a forced recovery loses a transfer's write in one
	// shard but not in the other.
	capital int64
	chains  int
	// roundBegan is when the test of the current fault began. After the fault, the test restores and checks the
	// backups taken since this time.
	roundBegan time.Time

	acknowledged atomic.Int64
	restored     int
}

func runChain(ctx context.Context, c *cluster, r *rand.Rand) (err error) {
	b := &chainRun{cluster: c, writers: newItemWriters(), capital: capital, chains: 1}
	if err := b.fill(ctx); err != nil {
		return err
	}
	if b.vault, err = c.config.startSmall(ctx, 1, "memory"); err != nil {
		return err
	}
	defer b.vault.stop()
	dir := filepath.Join(c.dir, "continuous")
	b.follower = &follower{c.startService(ctx, "backup", "follow", "--every=400ms", "--base-every=30s", dir), c, dir}
	defer b.follower.stop()
	if err := c.expect(ctx, "the backup does not begin", b.follower.succeeded()); err != nil {
		return err
	}
	b.standby = &standby{config: c.config, location: dir}
	defer b.standby.stop()
	if err := b.standby.replace(ctx); err != nil {
		return err
	}
	if err := c.runRounds(ctx, r, b.runRound); err != nil {
		return err
	}
	if err := cmp.Or(c.etcd.finish(ctx), c.expect(ctx, "the deltas have stopped", b.follower.succeeded())); err != nil {
		return err
	}
	last, err := c.state(ctx)
	if err := cmp.Or(err, b.standby.promote(ctx, last), c.etcd.checkCopy(ctx, b.standby.cluster, true), c.reportSplits(ctx)); err != nil {
		return err
	}
	fmt.Fprintf(c.config.Out, "%s: %s acknowledged; %s of %s restored as they were\n", plural.Of(c.config.Rounds, "round"),
		plural.Of(b.acknowledged.Load(), "write"), plural.Of(b.restored, "delta"), plural.Of(b.chains, "chain"))
	return nil
}

func (b *chainRun) fill(ctx context.Context) error {
	to := protocols.OpenItems(b.cluster.router.entry)
	defer to.Close()
	ctx, cancel := context.WithTimeout(ctx, startTakes)
	defer cancel()
	for _, w := range b.writers {
		if err := w.pad(ctx, to); err != nil {
			return fmt.Errorf("fill the %s: %w", w.key, err)
		}
	}
	return b.cluster.put(ctx, transferAccounts[0], fmt.Append(nil, capital))
}

func (b *chainRun) runRound(ctx context.Context, fault namedFault, r *rand.Rand) (said string, _ error) {
	c, restored := b.cluster, b.restored
	before, err := c.shards(ctx)
	if err != nil {
		return "", err
	}
	b.roundBegan = time.Now()
	stopWriters := b.startWriters(ctx, r)
	defer stopWriters()
	sleepRandom(r, 1000, 500)
	began := time.Now()
	for _, s := range []*service{b.follower.service, b.standby.service} {
		defer time.AfterFunc(time.Duration(r.IntN(2000))*time.Millisecond, s.kill).Stop()
	}
	if said, err = fault.do(ctx, c, r); err != nil {
		return said, err
	}
	if err := cmp.Or(c.awaitRecovery(ctx), c.expect(ctx, "the deltas do not resume", b.follower.succeeded())); err != nil {
		return said, errors.Join(err, b.follower.lastFailure())
	}
	sleepRandom(r, 500, 500)
	stopWriters()
	time.Sleep(itemTTL + cutMargin) // let pending TTLs run out, so that no key expires during the checks
	if err := cmp.Or(c.expectNoLocks(ctx), c.expect(ctx, "the deltas have stopped", b.follower.succeeded())); err != nil {
		return said, err
	}
	after, err := c.shards(ctx)
	if err != nil {
		return said, err
	}
	if err := b.check(ctx, began, hasNewLoss(before, after), fault.name == "forced-recovery"); err != nil {
		return said, err
	}
	return fmt.Sprintf("%s; %s restored; chain %d", said, plural.Of(b.restored-restored, "delta"), b.chains), nil
}

// cutMargin is the test's allowance for the difference between its own clock and the shards' clocks. The shards' clocks
// decide when keys expire, and which time a backup's cut gets.
const cutMargin = 300 * time.Millisecond

func (b *chainRun) check(ctx context.Context, faultBegan time.Time, mayHaveLost, forced bool) error {
	live, err := b.cluster.state(ctx)
	if err != nil {
		return err
	}
	chains, err := b.follower.chains(ctx)
	if err != nil {
		return err
	}
	switch ended := len(chains) > b.chains; {
	case mayHaveLost && !ended:
		return Found{"the chain goes on, although a recovery may have lost writes"}
	case ended && !mayHaveLost:
		return Found{"the chain has ended without a loss: " + chains[b.chains-1].EndedBy}
	case ended:
		for _, w := range b.writers {
			w.doubt(chains[b.chains-1].To.Add(cutMargin / 10))
		}
		if err := b.checkEnd(ctx, chains[b.chains-1]); err != nil {
			return err
		}
	}
	b.chains = len(chains)
	liveSum, err := live.sum()
	if err != nil {
		return err
	}
	if err := b.checkDeltas(ctx, chains, live, func(at time.Time, sum int64) bool {
		return sum == b.capital || (forced && at.After(faultBegan) && sum == liveSum)
	}); err != nil {
		return err
	}
	b.capital = liveSum
	return b.standby.expect(ctx, live)
}

// checkEnd runs after a chain has broken off. It checks that "miructl backup ls" and cluster health report the break,
// and that the standby cluster stops at the chain's last backup.
func (b *chainRun) checkEnd(ctx context.Context, ended chain) error {
	if ended.EndedBy == "" {
		return Found{"backup ls does not say why the chain has ended"}
	}
	if err := b.cluster.expectStatus(ctx, "cluster health does not show the end of the chain", func(s *pdpb.ClusterStatusResponse) error {
		if !slices.ContainsFunc(s.Backups, func(backup *pdpb.BackupStatus) bool { return int64(backup.BrokenMs) > ended.To.UnixMilli() }) {
			return fmt.Errorf("its backups are %v", s.Backups)
		}
		return nil
	}); err != nil {
		return err
	}
	last, _, err := b.vault.restoreState(ctx, b.follower.dir, ended.To)
	if err != nil {
		return err
	}
	if err := b.standby.expectStop(ctx); err != nil {
		return err
	}
	if err := b.standby.promote(ctx, last, "--force"); err != nil {
		return err
	}
	return b.standby.replace(ctx)
}

// checkDeltas restores and checks each delta taken during the test of the current fault, newest first.
func (b *chainRun) checkDeltas(ctx context.Context, chains []chain, live state, sumHolds func(time.Time, int64) bool) error {
	newest := chains[len(chains)-1].To
	for at := newest; at.After(b.roundBegan); at = at.Add(-time.Millisecond) {
		got, reached, err := b.vault.restoreState(ctx, b.follower.dir, at)
		if err != nil {
			return err
		}
		at = reached
		sum, err := got.sum()
		if err == nil && !sumHolds(at, sum) {
			err = fmt.Errorf("the balances add up to %d, not %d", sum, b.capital)
		}
		if err == nil && at.Equal(newest) {
			err = live.compare(got)
		}
		if err := cmp.Or(err, b.checkItems(at, got), b.cluster.etcd.checkCopy(ctx, b.vault, false)); err != nil {
			return Found{fmt.Sprintf("restored to %s, %v", at.Format(time.RFC3339Nano), err)}
		}
		b.restored++
	}
	return nil
}

func (b *chainRun) checkItems(at time.Time, got state) error {
	for _, w := range b.writers {
		for i := range w.items {
			_, present := got[w.items[i].Name]
			if err := w.items[i].Check(at, present); err != nil {
				return err
			}
		}
	}
	return nil
}
