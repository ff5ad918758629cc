package daemons

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/miructl/cli"
)

var (
	backupSeeds = flag.Uint64("backup-seeds", 1, "the `number` of seeds for the test of restores and promotions")
	freshSeeds  = flag.Bool("fresh", false, "take the first of these seeds from the clock, instead of -from")
)

const (
	// chainLocation holds the continuous backup.
	chainLocation = "chain"
	// followCommand has short intervals, so that a run meets new bases, pruning, and uploads that are given up.
	followCommand = "backup follow s3://" + bucketName + "/" + chainLocation + " --every 1s --base-every 30s --keep 90s --s3-patience 4s"
	// commandTimeout ends a command that waits for ever, such as a promotion for a delta that is lost.
	commandTimeout = 45 * time.Second
)

// Each round crosses one event of the primary (crossing_primary_test.go) with one mishap of its backups' bucket
// (crossing_mishaps_test.go), and judges restores and promotions during it and after it (crossing_law_test.go). A seed
// has every event and every mishap, and chooses the pairs.
func TestARestoreOrPromotionGivesTheStateThatItPrints(t *testing.T) {
	slowtest.Skip(t)
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	isolateFromAWS(t)
	first := *from
	if *freshSeeds {
		first = uint64(time.Now().UnixMilli())
	}
	for seed := first; seed < first+*backupSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Logf("to repeat this seed: make backup-seeds FROM=%d SEEDS=1", seed)
			waittest.InVirtualTime(t, func(t *testing.T) {
				time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
				t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
				startCrossing(t, seed).run()
			})
		})
	}
}

// crossing is the run of one seed. The test's goroutine owns it. Other goroutines use only the bucket and the tally, and
// run commands.
type crossing struct {
	t      *testing.T
	site   *Site
	random *rand.Rand
	bucket *bucket
	tally  tally

	primary      *primary
	stopFollower func()
	// standby is nil between a promotion and the next round.
	standby     *cluster
	stopStandby func()
	// nightly is the location of this round's single backup, and "creating" has the runs of backup create that have not
	// been awaited.
	nightly  string
	creating []*creation
	// reported has the times of the states that backups have reported as stored, by location.
	reported map[string][]time.Time

	background sync.WaitGroup
}

// tally counts what has happened, so that a run cannot pass by doing nothing. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what]++
}

func (t *tally) of(what string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counts[what]
}

func startCrossing(t *testing.T, seed uint64) *crossing {
	c := &crossing{t: t, site: NewSite(io.Discard), random: rand.New(rand.NewPCG(seed, 0)), reported: map[string][]time.Time{}}
	c.tally.counts = map[string]int{}
	t.Cleanup(c.background.Wait)
	c.bucket = startBucket(t, c.site)
	c.primary = startPrimary(c)
	c.stopFollower = c.supervise(c.primary.cluster, followCommand)
	c.awaitBackup()
	c.primary.first = c.primary.snapshot()
	return c
}

func (c *crossing) run() {
	events, mishaps := shuffled(c.random, primaryEvents()), shuffled(c.random, bucketMishaps())
	rounds := max(len(events), len(mishaps))
	for i := range rounds {
		c.nightly = fmt.Sprint("nightly-", i)
		c.round(events[i%len(events)], mishaps[i%len(mishaps)], i%3)
	}
	wanted := map[string]int{restoredLatest: rounds, restoredEarlier: 1, restoredSingle: 1, promotedAsPlanned: rounds / 3}
	for _, e := range events {
		wanted[e.name] = 1
	}
	for _, m := range mishaps {
		wanted[m.name] = 1
	}
	for what, least := range wanted {
		if got := c.tally.of(what); got < least {
			c.t.Errorf("the run has counted %q %d times, and proves too little with fewer than %d", what, got, least)
		}
	}
	c.logf("counted: %v", c.tally.counts)
}

// round promotes the standby during the mishap in turn 0, and after it in turn 2. So it lives through up to three rounds.
func (c *crossing) round(e event, m mishap, turn int) {
	c.logf("=== %s meets %s", e.name, m.name)
	c.ensureStandby()
	end := m.begin(c, func() { c.tally.add(m.name) })
	c.create(c.nightly)
	c.work(c.within(2 * time.Second))
	e.happen(c)
	c.tally.add(e.name)
	c.work(2*time.Second + c.within(2*time.Second))
	c.restore(chainLocation, time.Time{})
	if turn == 0 && c.random.IntN(3) == 0 {
		c.switchOver()
	} else if turn == 0 {
		c.promote("")
	}
	end()

	c.awaitCreations()
	c.restoreSingle()
	c.work(time.Second)
	c.restorePresent()
	c.restoreEarlier()
	if turn == 2 {
		c.mustSwitchOver()
	}
}

func shuffled[T any](random *rand.Rand, all []T) []T {
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// within returns a random duration in whole milliseconds.
func (c *crossing) within(limit time.Duration) time.Duration {
	return time.Duration(c.random.Int64N(limit.Milliseconds())) * time.Millisecond
}

func (c *crossing) logf(format string, args ...any) {
	fmt.Fprintln(c.t.Output(), clock(time.Now()), fmt.Sprintf(format, args...))
}

func clock(at time.Time) string { return at.UTC().Format("15:04:05.000") }

// miructl runs a command, logs it, and returns its standard output and whether it has exited with 0.
func (c *crossing) miructl(on *cluster, command string) (out string, ok bool) {
	ctx, cancel := context.WithTimeout(c.t.Context(), commandTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	code := c.execute(ctx, on, command, &stdout, &stderr)
	c.logf("miructl %s: exit code %d: %.600s", command, code, strings.Join(strings.Fields(stderr.String()), " "))
	return stdout.String(), code == 0
}

func (c *crossing) execute(ctx context.Context, on *cluster, command string, stdout, stderr io.Writer) (code int) {
	args := strings.Fields(command + " --endpoints " + on.router.Addr())
	return cli.RunOver(ctx, c.site.network.attach(ctx, nil).dial, args, strings.NewReader(""), stdout, stderr)
}

// insist repeats a command until it succeeds.
func (c *crossing) insist(on *cluster, command string) (out string) {
	c.t.Helper()
	c.retry(command, func() (ok bool) {
		out, ok = c.miructl(on, command)
		return ok
	})
	return out
}

func (c *crossing) retry(what string, succeeds func() bool) {
	c.t.Helper()
	for attempt := 0; !succeeds(); attempt++ {
		if attempt == 40 {
			c.t.Fatalf("%s does not succeed", what)
		}
		time.Sleep(2 * time.Second) // in virtual time
	}
}

// supervise runs a command as a service, which is restarted whenever it ends, until "kill" is called.
func (c *crossing) supervise(on *cluster, command string) (kill func()) {
	ctx, kill := context.WithCancel(c.t.Context())
	c.background.Go(func() {
		for ctx.Err() == nil {
			c.execute(ctx, on, command, c.t.Output(), c.t.Output())
			_ = pause(ctx, 5*time.Second)
		}
	})
	return kill
}

// newCluster starts an empty cluster. The caller ends it with [cluster.stop].
func (c *crossing) newCluster(raftLog string) *cluster {
	return startCluster(c.t, c.site, layout{stores: 1, shards: 1 + c.random.IntN(2), raftLog: raftLog})
}

func (c *crossing) ensureStandby() {
	if c.standby != nil {
		return
	}
	c.standby = c.newCluster("disk")
	c.stopStandby = c.supervise(c.standby, "standby follow "+urlOf(chainLocation))
	c.retry("the first load of the standby", func() bool {
		out, _ := c.miructl(c.standby, "cluster mode")
		return strings.Contains(out, "with its state of")
	})
}
