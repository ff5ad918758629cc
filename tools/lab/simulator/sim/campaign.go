package sim

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// Campaign runs many seeds, one after another.
type Campaign struct {
	From, Seeds    uint64
	Verbose, Trace bool
	// MaxFailures is the number of failed seeds at which the campaign stops.
	MaxFailures int
	// Splits limits the simulator to runs that split shards. Such runs have their own range of seeds, which begins at
	// SplitSeeds. Campaign.From is then an offset into that range.
	Splits bool
	// Transactions limits the simulator to runs with transactions over several shards. Such runs have their own range
	// of seeds, which begins at TransactionSeeds. Campaign.From is then an offset into that range.
	Transactions bool
	// Collections limits the simulator to runs that test collections. Such runs have their own range of seeds, which
	// begins at CollectionSeeds. Campaign.From is then an offset into that range.
	Collections bool
	// Schedulers limits the simulator to runs with the real schedulers. Such runs have their own range of seeds, which
	// begins at SchedulerSeeds. Campaign.From is then an offset into that range.
	Schedulers bool
	// Etcd limits the simulator to runs with an etcd, whose range of seeds begins at EtcdSeeds.
	Etcd bool
	// Majority gives every run the default durability, by the bit MajoritySeeds. It combines with the fields above.
	Majority bool
	Dir      string
	Out      io.Writer
}

// The simulator does one run for each seed that the user asks for, plus some extra runs and checks. These constants
// limit the extra work.
const (
	// One in repeatEvery seeds runs twice, to check determinism.
	repeatEvery = 25
	// One in extraEvery seeds gets three additional runs: one with shard splits, one with transactions over several
	// shards, and one with the bit MajoritySeeds.
	extraEvery = 4
	// One in collectionsEvery seeds gets additional runs with collections, with the real schedulers, and with an etcd.
	collectionsEvery = 8
	// porcupineBudget is how long Porcupine may spend on one key.
	porcupineBudget = 20 * time.Millisecond
)

// Run simulates the seeds. It prints each failure at once, with the command that replays it.
func (c *Campaign) Run() error { return c.run(Run) }

func (c *Campaign) run(simulate func(uint64, Options) Result) error {
	dir, err := os.MkdirTemp(c.Dir, "miruvor-simulator-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	began := time.Now()
	var sum Result
	var failed []uint64
	seeds := c.seeds()
	for i, seed := range seeds {
		r := simulate(seed, c.options(dir))
		if c.Verbose {
			c.printResult(&r)
		}
		if r.Failure == "" && i%repeatEvery == 0 {
			again := simulate(seed, Options{Dir: dir})
			if again.Hash != r.Hash || again.Failure != "" {
				r.Failure = fmt.Sprintf("two runs of the seed differ: %016x and %016x %s", r.Hash, again.Hash, again.Failure)
			}
		}
		if r.Failure != "" {
			fmt.Fprintf(c.Out, "seed %d (%s) fails: %s\nreplay: go run ./tools/lab/simulator -from %d -seeds 1 -trace\n", seed, r.Scenario, r.Failure, seed)
			failed = append(failed, seed)
			if len(failed) >= c.MaxFailures {
				return fmt.Errorf("stopped after %d of %s, because these fail: %v", i+1, plural.Of(len(seeds), "seed"), failed)
			}
		}
		sum.add(&r)
	}
	if len(failed) > 0 {
		return fmt.Errorf("of %s, these fail: %v", plural.Of(len(seeds), "seed"), failed)
	}
	took := time.Since(began)
	fmt.Fprintf(c.Out, "%s in %.1f s (%.1f/s): %d operations answered, %d unknown, %d refused; "+
		"%d local reads, %d effects, %d crashes, %d snapshots installed and %d failed, %d moves, "+
		"%d shards recovered, both in %d runs, %d responses settled, %d shards served without a disk, %d splits and %d given up, "+
		"%d staged parts rolled back, "+
		"%d transactions decided, %d woken in line, %d forwarded, %d resolved and %d adopted, %d cuts, %d deltas with %d edits, %d ended chains, "+
		"%d scanned ranges held and %d had changed, %d snapshots of ranges (%d held writes back), %d reached by changes with %d commits, "+
		"%d ops on collections, %d revisions of etcds with %d jumps, %d expired leases and %d gates, "+
		"%.0f s of virtual time; porcupine left %d keys open; nothing found\n",
		plural.Of(len(seeds), "seed"), took.Seconds(), float64(len(seeds))/took.Seconds(), sum.Answered, sum.Unknown, sum.Refused,
		sum.LocalReads, sum.Effects, sum.Crashes, sum.Snapshots, sum.Failed, sum.Departed, sum.Recovered, sum.Both,
		sum.Settled, sum.RecoveredWithout, sum.Splits, sum.VoidSplits, sum.RolledBack,
		sum.Decided, sum.Turns, sum.Forwarded, sum.Resolved, sum.Adopted, sum.Cuts, sum.Deltas, sum.Edits, sum.Chains,
		sum.RangeCommits, sum.RangeConflicts, sum.RangeSnapshots, sum.HeldSnapshots, sum.CatchUps, sum.CommitEnds,
		sum.Ops, sum.Revisions, sum.Jumps, sum.ExpiredLeases, sum.Gates, float64(sum.Length)/float64(second), sum.Undecided)
	return nil
}

func (c *Campaign) seeds() (all []uint64) {
	from := c.From
	switch {
	case c.Splits:
		from |= SplitSeeds
	case c.Transactions:
		from |= TransactionSeeds
	case c.Collections:
		from |= CollectionSeeds
	case c.Etcd:
		from |= EtcdSeeds
	case c.Schedulers:
		from |= SchedulerSeeds
	}
	for i := range c.Seeds {
		if c.Majority {
			all = append(all, MajoritySeeds|(from+i))
			continue
		}
		all = append(all, from+i)
		if from < SchedulerSeeds && (i+1)%extraEvery == 0 {
			all = append(all, SplitSeeds+from+i, TransactionSeeds+from+i, MajoritySeeds+(from+i)/extraEvery)
		}
		if from < SchedulerSeeds && (i+1)%collectionsEvery == 0 {
			all = append(all, CollectionSeeds+(from+i)%(SplitSeeds-CollectionSeeds), SchedulerSeeds+from+i, EtcdSeeds+from+i)
		}
	}
	return all
}

func (c *Campaign) options(dir string) Options {
	o := Options{Dir: dir, PorcupineTimeout: porcupineBudget}
	if c.Trace {
		o.Trace = c.Out
	}
	return o
}

func (c *Campaign) printResult(r *Result) {
	fmt.Fprintf(c.Out, "seed %d %s: %d answered, %d unknown, %d refused, %d effects, %d crashes, %d events, hash %016x %s\n",
		r.Seed, r.Scenario, r.Answered, r.Unknown, r.Refused, r.Effects, r.Crashes, r.Events, r.Hash, r.Failure)
}

func (r *Result) add(o *Result) {
	r.Answered += o.Answered
	r.Unknown += o.Unknown
	r.Refused += o.Refused
	r.LocalReads += o.LocalReads
	r.Settled += o.Settled
	r.RecoveredWithout += o.RecoveredWithout
	r.Effects += o.Effects
	r.Crashes += o.Crashes
	r.Snapshots += o.Snapshots
	r.Failed += o.Failed
	r.Departed += o.Departed
	r.Recovered += o.Recovered
	if o.Departed > 0 && o.Recovered > 0 {
		r.Both++
	}
	r.Splits += o.Splits
	r.VoidSplits += o.VoidSplits
	r.RolledBack += o.RolledBack
	r.Decided += o.Decided
	r.Resolved += o.Resolved
	r.Adopted += o.Adopted
	r.Cuts += o.Cuts
	r.Deltas += o.Deltas
	r.Edits += o.Edits
	r.Chains += o.Chains
	r.Flushes += o.Flushes
	r.RangeCommits += o.RangeCommits
	r.RangeConflicts += o.RangeConflicts
	r.Turns += o.Turns
	r.Forwarded += o.Forwarded
	r.RangeSnapshots += o.RangeSnapshots
	r.HeldSnapshots += o.HeldSnapshots
	r.CatchUps += o.CatchUps
	r.CommitEnds += o.CommitEnds
	r.CollectionCounts.add(o.CollectionCounts)
	r.EtcdCounts.add(o.EtcdCounts)
	r.Length += o.Length
	r.Undecided += o.Undecided
}
