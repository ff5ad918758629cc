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

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// A fault injects a failure, repairs it and returns a description.
type fault func(ctx context.Context, c *cluster, r *rand.Rand) (said string, err error)

// class groups faults by the test setup that they need, such as FUSE disks or firewalls.
type class int

const (
	ofProcesses class = iota // faults that need no special setup, and run by default
	ofTime                   // slow faults, which run only if --faults lists them
	// ofLinks faults break network links, and need a firewall proxy in front of each store. As a side effect,
	// connections to a dead store are no longer refused, because its proxy still accepts them.
	ofLinks
	ofSpace // ofSpace faults fill a store's disk, and need FUSE
	// ofPower is the class of power cuts that the cluster must survive without losing an acknowledged write. These
	// faults need FUSE. They also need either three stores, or settings that sync every write.
	ofPower
	ofLoss // ofLoss faults need FUSE. They may lose acknowledged writes, which only the bank and backup workloads tolerate.
	// ofClocks faults skew the clocks, which needs a special build of the store. They cannot run with the default
	// workload, because its mutex relies on correct clocks.
	ofClocks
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
	{"split", ofProcesses, split},
	{"router", ofProcesses, router},
	{"last-word", ofProcesses, lastWord},
	{"amnesia", ofProcesses, amnesia},
	{"blackout", ofProcesses, blackout},
	{"move", ofProcesses, move},
	{"hang", ofTime, hang},
	{"restore-etcd", ofTime, restoreEtcd},
	{"cut-store", ofLinks, cutStore},
	{"cut-router", ofLinks, cutRouter},
	{"partition", ofLinks, isolate},
	{"damaged-table", ofTime, audited(damagedTable)},
	{"log-vanishes", ofTime, audited(logVanishes)},
	{"disk-fills", ofSpace, audited(diskFills)},
	{"disk-full", ofSpace, audited(diskFull)},
	{"power-cut", ofPower, audited(powerCut)},
	{"torn-writes", ofPower, audited(tornWrites)},
	{"log-gap", ofPower, audited(logGap)},
	{"lost-disk", ofPower, audited(lostDisk)},
	{"late-store", ofPower, audited(lateStore)},
	{"power-failure", ofLoss, powerFailure},
	{"forced-recovery", ofLoss, forcedRecovery},
	{"skew", ofClocks, skew},
}

// AllFaults lists every fault. Only power-failure, forced-recovery and restore-etcd may lose an acknowledged write.
func AllFaults() []string { return faultsUpTo(ofClocks) }

// DefaultFaults lists the faults that are quick and work on any machine.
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

// faultNamed returns the fault with the given name. It panics for an unknown name, so Config.Validate must have
// checked the name.
func faultNamed(name string) namedFault {
	return faults[slices.IndexFunc(faults, func(f namedFault) bool { return f.name == name })]
}

// kill kills a random set of processes at once, and restarts each after a while.
func kill(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := some(r, c.all())
	if err := killAll(victims); err != nil {
		return "", err
	}
	return "killed " + names(victims), startLater(r, victims)
}

// pause freezes some processes with SIGSTOP for a while, as an overloaded or migrating machine would. A frozen leader
// may wake up without knowing that it has been replaced.
func pause(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victims := some(r, c.all())
	err := signalAll(syscall.SIGSTOP, victims)
	length := sleepRandom(r, 100, 2400)
	return fmt.Sprintf("stopped %s for %v", names(victims), length), errors.Join(err, signalAll(syscall.SIGCONT, victims))
}

// The fault "alone" leaves only one store running until the clients' calls have timed out. The leaders on that store
// step down with uncommitted writes in their logs. These writes must not be reported as refused, because they can
// take effect when the other stores return.
func alone(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	lonely, others := oneOf(r, c.stores)
	if err := killAll(others); err != nil {
		return "", err
	}
	length := sleepRandom(r, int(callTimeout.Milliseconds())+500, 1000)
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

func sleepRandom(r *rand.Rand, leastMs, moreMs int) time.Duration {
	length := time.Duration(leastMs+r.IntN(moreMs)) * time.Millisecond
	time.Sleep(length) // a deliberate delay, not a wait for a condition
	return length
}

// machine simulates the loss of a machine: it kills a store and deletes its log.
func machine(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim := c.stores[r.IntN(len(c.stores))]
	if err := victim.kill(); err != nil {
		return "", err
	}
	if err := victim.loseLog(); err != nil {
		return "", err
	}
	return "deleted the log of " + victim.name, startLater(r, []*process{victim})
}

// router kills a router under load and restarts it, up to three times in quick succession.
func router(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	victim, _ := oneOf(r, c.routers)
	times := 1 + r.IntN(3)
	for range times {
		if err := victim.kill(); err != nil {
			return "", err
		}
		sleepRandom(r, 0, 300)
		if err := victim.start(); err != nil {
			return "", err
		}
		sleepRandom(r, 200, 600)
	}
	return fmt.Sprintf("killed %s, %s", victim.name, plural.Of(times, "time")), nil
}

// transfer moves the leadership of one shard after another. Clients must not notice.
func transfer(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	pd := c.placement()
	defer pd.Close()
	var routes []*pdpb.Route
	err := launch.Await(ctx, mendTakes, func(ctx context.Context) (err error) {
		routes, err = c.routes(ctx)
		return err
	})
	if err != nil {
		return "", err
	}
	handed := 0
	for end := time.Now().Add(time.Duration(500+r.IntN(1500)) * time.Millisecond); time.Now().Before(end); {
		_, err := pd.Placement().ChangeShard(ctx, &pdpb.ChangeShardRequest{
			Shard: routes[r.IntN(len(routes))].Shard, Action: pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER,
		})
		// Count only the accepted transfers. Errors are expected, because a shard may already be moving or have no
		// eligible target.
		if err == nil {
			handed++
		}
		sleepRandom(r, 5, 30)
	}
	return fmt.Sprintf("had %s hand over", plural.Of(handed, "leader")), nil
}

// lastWord checks that a store acknowledges no write without a majority. It kills all stores but one, and lets the
// lonely store receive writes for a moment. It then kills the lonely store and restarts the others, which continue
// without those writes.
//
// Pausing the other stores instead of killing them would not work. The kernel would buffer the writes and deliver
// them later.
func lastWord(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	lonely, others := oneOf(r, c.stores)
	if err := killAll(others); err != nil {
		return "", err
	}
	sleepRandom(r, 50, 350)
	err := errors.Join(lonely.kill(), startAll(others))
	sleepRandom(r, 1500, 1000)
	return "left " + lonely.name + " alone and killed it", errors.Join(err, lonely.start())
}

// amnesia checks that committed entries survive while their only copy is offline. Two stores commit entries while all
// others are down. Both are then killed, and the first loses its log. The second store now has the only copy, and is
// restarted last.
func amnesia(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
	if len(c.stores) < 3 {
		return machine(ctx, c, r)
	}
	forgetful, others := oneOf(r, c.stores)
	witness, ignorant := oneOf(r, others)
	if err := killAll(ignorant); err != nil {
		return "", err
	}
	sleepRandom(r, 50, 350)
	err := errors.Join(killAll([]*process{forgetful, witness}), forgetful.loseLog(), forgetful.start(), startAll(ignorant))
	sleepRandom(r, 1500, 1000)
	return fmt.Sprintf("deleted the log of %s while %s was down", forgetful.name, witness.name), errors.Join(err, witness.start())
}

// blackout kills all stores at once, deletes their Raft logs, and restarts them. The writes that they had already
// applied to their databases survive.
func blackout(_ context.Context, c *cluster, r *rand.Rand) (string, error) {
	if err := killAll(c.stores); err != nil {
		return "", err
	}
	for _, p := range c.stores {
		if err := p.loseLog(); err != nil {
			return "", err
		}
	}
	return "deleted the logs of all stores at once", startLater(r, c.stores)
}

// startLater starts processes again, each after a while.
func startLater(r *rand.Rand, processes []*process) error {
	for _, p := range processes {
		sleepRandom(r, 0, 500)
		if err := p.start(); err != nil {
			return err
		}
	}
	return nil
}

// some picks a random subset of the processes. Small subsets are more likely than large ones.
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
