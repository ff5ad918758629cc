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
	// stallTimeout is how long a wait may go without progress before it fails. For comparison, a shard of 8 GiB moves
	// in about two minutes.
	stallTimeout = 5 * time.Minute
	// checkTimeout is how long a safety check is retried before the change is refused. It gives the cluster time to
	// notice a failure, or to elect a leader of the placement drivers. A new leader waits 15 s for a lost store.
	checkTimeout = 40 * time.Second
	// progressInterval is the least time between two progress messages during a wait.
	progressInterval = 5 * time.Second
)

// Rollout is one run of a command that changes the plan of a cluster's machines and delivers the new bundles.
type Rollout struct {
	Dir bundle.Dir
	// Machines is nil if the administrator installs the bundles by hand.
	Machines Machines
	// Connect returns a Cluster that uses the given endpoints and credentials.
	Connect  func(bundle.Access) Cluster
	Probe    func(ctx context.Context, addr string) (bundle.Handshake, error)
	Progress io.Writer

	// described has each host's description of itself. The field skipped has the reason for each host that gets no
	// bundle in this run.
	described map[string]bundle.Description
	skipped   map[string]error
}

// Outcome says how far a change has come.
type Outcome struct {
	bundle.Result
	// AwaitsBundles is not empty if the administrator has yet to install the bundles. It describes an effect of the
	// bundles that the cluster does not show yet.
	AwaitsBundles string
	// AwaitsClients says that a CA rotation is paused until the clients trust the new CA.
	AwaitsClients bool
}

// Change runs a callback that changes the plan, and installs the new bundles unless the field Machines is nil. It is
// for changes that are complete once the bundles are installed.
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
	// Install bundles on all machines, even on machines that the change does not affect. Each machine thus learns the
	// plan's new revision, and refuses bundles from a stale copy of the directory.
	if result, err = r.Dir.Bundles(); err != nil {
		return Outcome{}, err
	}
	err = r.install(ctx, result)
	return Outcome{Result: result}, cmp.Or(err, r.missed(result.State))
}

// Add adds machines, each given as HOST or HOST=ZONE. If the field Machines is set, each host is contacted first, so
// that a mistyped host does not get into the plan.
func (r *Rollout) Add(ctx context.Context, machines []string) (Outcome, error) {
	return r.Change(ctx, func() (bundle.Result, error) {
		for _, arg := range machines {
			text, _, _ := strings.Cut(arg, "=")
			if host, err := bundle.ParseHost(text); err == nil && r.Machines != nil {
				if _, err := r.Machines.Describe(ctx, host, false); err != nil {
					return bundle.Result{}, err
				}
			}
		}
		return r.Dir.Add(machines)
	})
}

// begin returns the state from the administrator's directory. It fails if the directory is outdated: a machine has
// installed a revision of the plan that the directory lacks.
func (r *Rollout) begin(ctx context.Context) (bundle.State, error) {
	s, err := r.Dir.State()
	if err != nil {
		return s, err
	}
	return s, r.inspect(ctx, s)
}

// awaitEffect waits until the callback confirms that the bundles have taken effect. If the administrator installs the
// bundles by hand, awaitEffect checks only once, and notes in the outcome what is missing.
func (r *Rollout) awaitEffect(ctx context.Context, o *Outcome, effect func() error) error {
	if r.Machines != nil {
		return r.await(ctx, effect)
	}
	err := effect()
	if errors.Is(err, errLogin) {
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
	if err != nil && ctx.Err() == nil && !errors.Is(err, errLogin) {
		// Include only the error's text. A wrapped refusal would give the exit code that promises that nothing has
		// changed.
		return fmt.Errorf("no progress for %v: %s\nSee miructl cluster health, and repeat the command to go on", stallTimeout, err.Error())
	}
	return err
}

// remaining is the error of a step that still has work to do. Rollout.await keeps waiting for as long as the field
// count keeps falling.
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
		if err == nil || errors.Is(err, errLogin) || time.Since(advanced) >= timeout {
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
