package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A fault does harm and mends it, and says what it did.
type fault func(ctx context.Context, c *cluster, r *rand.Rand) (said string, err error)

// class says what a fault needs. Each class needs what those before it do.
type class int

const (
	ofProcesses class = iota // nothing; these are the default
	ofFiles                  // to be named, because it takes longer
	ofSpace                  // FUSE
	ofPower                  // settings or stores enough to survive it
)

type namedFault struct {
	name  string
	class class
	do    fault
}

var faults = []namedFault{
	{"kill", ofProcesses, kill},
	{"pause", ofProcesses, pause},
	{"alone", ofProcesses, alone},
	{"machine", ofProcesses, machine},
	{"transfer", ofProcesses, transfer},
	{"router", ofProcesses, router},
	{"last-word", ofProcesses, lastWord},
	{"amnesia", ofProcesses, amnesia},
	{"blackout", ofProcesses, blackout},
	{"damaged-table", ofFiles, audited(damagedTable)},
	{"log-vanishes", ofFiles, audited(logVanishes)},
	{"disk-fills", ofSpace, audited(diskFills)},
	{"disk-full", ofSpace, audited(diskFull)},
	{"power-cut", ofPower, audited(powerCut)},
	{"torn-writes", ofPower, audited(tornWrites)},
	{"log-gap", ofPower, audited(logGap)},
}

// AllFaults names all there are. None of them may lose an acknowledged write.
func AllFaults() []string { return faultsUpTo(ofPower) }

// DefaultFaults names those that are quick and work on any machine.
func DefaultFaults() []string { return faultsUpTo(ofProcesses) }

func faultsUpTo(last class) []string {
	var names []string
	for _, f := range faults {
		if f.class <= last {
			names = append(names, f.name)
		}
	}
	return names
}

// faultNamed expects a name that Config.Validate has accepted.
func faultNamed(name string) namedFault {
	return faults[slices.IndexFunc(faults, func(f namedFault) bool { return f.name == name })]
}

// kill lets any number of processes die at once, and starts each again after a
// while.
func kill(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := some(r, c.all())
	if err := killAll(victims); err != nil {
		return "", err
	}
	return "killed " + names(victims), startLater(r, victims)
}

// pause stops some processes for a while without their knowledge, as a busy or
// migrating machine does: a leader that wakes up may have been deposed.
func pause(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := some(r, c.all())
	err := signalAll(syscall.SIGSTOP, victims)
	length := pass(r, 100, 2400)
	return fmt.Sprintf("stopped %s for %v", names(victims), length), errors.Join(err, signalAll(syscall.SIGCONT, victims))
}

// alone kills all stores but one and lets them be dead for longer than callers
// wait. The lonely leaders give up with writes in their logs: whoever waits for
// them until the end must not hear that they were refused, for they take effect
// when the others are back.
func alone(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	lonely, others := oneOf(r, c.stores)
	if err := killAll(others); err != nil {
		return "", err
	}
	length := pass(r, int(callTimeout.Milliseconds())+500, 1000)
	return fmt.Sprintf("left %s alone for %v", lonely.name, length), startAll(others)
}

func signalAll(s syscall.Signal, processes []*process) error {
	var errs []error
	for _, p := range processes {
		errs = append(errs, p.signal(s))
	}
	return errors.Join(errs...)
}

func killAll(processes []*process) error {
	var errs []error
	for _, p := range processes {
		errs = append(errs, p.kill())
	}
	return errors.Join(errs...)
}

func startAll(processes []*process) error {
	var errs []error
	for _, p := range processes {
		errs = append(errs, p.start())
	}
	return errors.Join(errs...)
}

// pass lets a random time pass, of which that is the purpose.
func pass(r *rand.Rand, leastMs, moreMs int) time.Duration {
	length := time.Duration(leastMs+r.IntN(moreMs)) * time.Millisecond
	time.Sleep(length) // see above
	return length
}

// machine lets one store die with its machine: its log is gone.
func machine(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim := c.stores[r.IntN(len(c.stores))]
	if err := victim.kill(); err != nil {
		return "", err
	}
	if err := victim.loseLog(); err != nil {
		return "", err
	}
	return "took the log of " + victim.name, startLater(r, []*process{victim})
}

// router lets the router die with all that it has under way, and again as soon
// as it serves, once or twice.
func router(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	times := 1 + r.IntN(3)
	for range times {
		if err := c.router.kill(); err != nil {
			return "", err
		}
		pass(r, 0, 300)
		if err := c.router.start(); err != nil {
			return "", err
		}
		pass(r, 200, 600)
	}
	return fmt.Sprintf("killed the router, %s", plural.Of(times, "time")), nil
}

// transfer has leaders hand over, for a while one shard after another. Nothing
// dies, so nobody may be told of it.
func transfer(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	pd, err := c.placement()
	if err != nil {
		return "", err
	}
	defer pd.Close()
	handed := 0
	for end := time.Now().Add(time.Duration(500+r.IntN(1500)) * time.Millisecond); time.Now().Before(end); {
		_, err := pd.Placement().ChangeShard(ctx, &pdpb.ChangeShardRequest{
			Shard: uint64(1 + r.IntN(c.config.Shards)), Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER,
		})
		if err == nil { // else it is being moved already, or nobody is fit to lead it
			handed++
		}
		pass(r, 5, 30)
	}
	return fmt.Sprintf("had %s hand over", plural.Of(handed, "leader")), nil
}

// lastWord kills all stores but one, which goes on for a while, dies before the
// others are back, and comes back when they have gone on without it: what it
// alone knew must not have been acknowledged. To stop the others would not do:
// what was sent to them would wait for them in the kernel.
func lastWord(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	lonely, others := oneOf(r, c.stores)
	if err := killAll(others); err != nil {
		return "", err
	}
	pass(r, 50, 350)
	err := errors.Join(lonely.kill(), startAll(others))
	pass(r, 1500, 1000)
	return "left " + lonely.name + " alone and killed it", errors.Join(err, lonely.start())
}

// amnesia lets two stores agree while the others are dead, takes the log of one
// and kills the other: what the two had agreed on is in one log, and that is
// away while the others come back.
func amnesia(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	if len(c.stores) < 3 {
		return machine(ctx, c, r)
	}
	forgetful, others := oneOf(r, c.stores)
	witness, ignorant := oneOf(r, others)
	if err := killAll(ignorant); err != nil {
		return "", err
	}
	pass(r, 50, 350)
	err := errors.Join(killAll([]*process{forgetful, witness}), forgetful.loseLog(), forgetful.start(), startAll(ignorant))
	pass(r, 1500, 1000)
	return fmt.Sprintf("took the log of %s while %s was dead", forgetful.name, witness.name), errors.Join(err, witness.start())
}

// blackout lets all stores lose their logs at once. What they had applied is on
// their disks.
func blackout(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	if err := killAll(c.stores); err != nil {
		return "", err
	}
	for _, p := range c.stores {
		if err := p.loseLog(); err != nil {
			return "", err
		}
	}
	return "took the logs of all stores at once", startLater(r, c.stores)
}

// startLater starts processes again, each after a while.
func startLater(r *rand.Rand, processes []*process) error {
	for _, p := range processes {
		pass(r, 0, 500)
		if err := p.start(); err != nil {
			return err
		}
	}
	return nil
}

// some draws any number of processes, few more often than many.
func some(r *rand.Rand, all []*process) []*process {
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:1+min(r.IntN(len(all)), r.IntN(len(all)))]
}

// oneOf draws one process, and returns it and the others.
func oneOf(r *rand.Rand, all []*process) (one *process, others []*process) {
	i := r.IntN(len(all))
	return all[i], slices.Concat(all[:i], all[i+1:])
}

func names(processes []*process) string {
	var all []string
	for _, p := range processes {
		all = append(all, p.name)
	}
	return strings.Join(all, ", ")
}
