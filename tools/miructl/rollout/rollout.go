package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	// stallTimeout is how long a command waits for the cluster without seeing progress. It is long enough to move a
	// shard of 8 GiB, which takes about two minutes.
	stallTimeout = 5 * time.Minute
	// checkTimeout is how long miructl waits until it is safe to change a machine. After that, it refuses the change.
	// The time lets the cluster notice a failure, or elect a new leading placement driver. A new driver may need 15 s
	// just to collect the stores' reports.
	checkTimeout = 40 * time.Second
	// progressInterval is the least time between two progress messages during a wait.
	progressInterval = 5 * time.Second
)

// Rollout is one run of a command that reconfigures a cluster's machines. It first updates the plan. It then installs a
// new bundle on each machine.
type Rollout struct {
	Dir bundle.Dir
	// Machines runs commands on the cluster's machines, for example to install a new configuration. It is nil if the
	// administrator installs the configuration by hand.
	Machines Machines
	// Connect returns a Cluster that uses the given endpoints and credentials.
	Connect  func(bundle.Access) Cluster
	Probe    func(ctx context.Context, addr string) (bundle.Handshake, error)
	Progress io.Writer
	// NewBackup lets a machine take over the backup although it does not find the existing one.
	NewBackup bool

	// Both maps are keyed by host. The map "described" says which configuration is installed on each machine. The map
	// "skipped" says why the current command leaves a machine out, for example because it is unreachable.
	described map[string]bundle.Description
	skipped   map[string]error
}

// Outcome is the result of a command that reconfigures machines. It also says what the change is still waiting for,
// if anything.
type Outcome struct {
	bundle.Result
	// AwaitsBundles says what the command is still waiting for, such as "the store of HOST has not joined". It is set
	// only if the administrator must first install the bundles by hand.
	AwaitsBundles string
	// AwaitsClients says that a CA rotation is paused until the clients trust the new CA.
	AwaitsClients bool
}

// Change runs the callback, which edits the cluster's configuration in r.Dir. If miructl can run commands on the
// machines, Change then installs the new configuration there. Use it only for changes that are complete once they are
// installed.
func (r *Rollout) Change(ctx context.Context, change func() (bundle.Result, error)) (Outcome, error) {
	if r.Dir.HasPlan() {
		if _, err := r.begin(ctx); err != nil {
			return Outcome{}, err
		}
	}
	result, err := change()
	if err != nil || r.Machines == nil {
		return Outcome{Result: result}, err
	}
	// Install the configuration even on unaffected machines, so that all machines know the latest revision. That lets
	// any machine detect an administrator who later uses an outdated copy of the configuration.
	if result, err = r.Dir.Bundles(); err != nil {
		return Outcome{}, err
	}
	err = r.install(ctx, result)
	return Outcome{Result: result}, cmp.Or(err, r.missed(result.State))
}

// Add adds machines to the cluster, each given as HOST or HOST=ZONE. If miructl can run commands on the machines, Add
// first contacts each new host, so that a mistyped name is not saved.
func (r *Rollout) Add(ctx context.Context, machines []string) (Outcome, error) {
	return r.Change(ctx, func() (bundle.Result, error) {
		for _, arg := range machines {
			text, _, _ := strings.Cut(arg, "=")
			if host, err := bundle.ParseHost(text); err == nil && r.Machines != nil {
				if _, err := r.Machines.Describe(ctx, host, bundle.Query{}); err != nil {
					return bundle.Result{}, err
				}
			}
		}
		if err := r.learnSettings(ctx); err != nil {
			return bundle.Result{}, err
		}
		return r.Dir.Add(machines)
	})
}

// begin loads the cluster's configuration from r.Dir, and asks the machines what they have installed. It fails if a
// machine has a configuration change that r.Dir lacks, which means that the directory is outdated.
func (r *Rollout) begin(ctx context.Context) (bundle.State, error) {
	s, err := r.Dir.State()
	if err != nil {
		return s, err
	}
	return s, r.inspect(ctx, s)
}

// awaitEffect waits for a change to take effect in the cluster, by repeating the callback until it returns nil.
//
// If the administrator installs the configuration by hand, awaitEffect does not wait. It runs the callback once, and
// saves any error in o.AwaitsBundles to show what is still missing. Only an error that waiting cannot end is
// returned.
func (r *Rollout) awaitEffect(ctx context.Context, o *Outcome, effect func() error) error {
	if r.Machines != nil {
		return r.await(ctx, effect)
	}
	err := effect()
	if isFinal(err) {
		return err
	}
	if err != nil {
		o.AwaitsBundles = err.Error()
	}
	return ctx.Err()
}

// await repeats a step until the step succeeds. It gives up after stallTimeout without progress.
func (r *Rollout) await(ctx context.Context, step func() error) error {
	err := r.retry(ctx, stallTimeout, step)
	if err != nil && ctx.Err() == nil && !isFinal(err) {
		// Do not wrap the error with %w. If the cluster has refused this step, wrapping would make miructl exit with
		// CodeRefused. That code promises that nothing has changed, but earlier steps may have changed the cluster.
		return fmt.Errorf("no progress for %v: %s\nSee miructl cluster health, and repeat the command to go on", stallTimeout, err.Error())
	}
	return err
}

// remaining is an error that says how much work is left, such as the number of replicas still to move. Rollout.await
// treats a falling number as progress, and keeps waiting.
type remaining struct {
	count int
	what  string
}

func (r remaining) Error() string { return fmt.Sprintf("%s: %d", r.what, r.count) }

func (r *Rollout) retry(ctx context.Context, timeout time.Duration, step func() error) error {
	advanced, shown, least := time.Now(), time.Time{}, 0
	for tick := time.Tick(time.Second); ; {
		err := step()
		if left := new(remaining); errors.As(err, left) && (least == 0 || left.count < least) {
			advanced, least = time.Now(), left.count
		}
		if err == nil || isFinal(err) || time.Since(advanced) >= timeout {
			return err
		}
		if time.Since(shown) >= progressInterval {
			shown = time.Now()
			r.sayf("waiting: %v", err)
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *Rollout) cluster(s bundle.State) (Cluster, error) {
	a, err := r.Dir.Access(&s.Plan)
	return r.Connect(a), err
}

func (r *Rollout) sayf(format string, args ...any) { fmt.Fprintf(r.Progress, format+"\n", args...) }
