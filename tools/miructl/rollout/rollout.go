package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	// stallTimeout ends a wait in which nothing changes. A shard of 8 GiB moves in about two minutes.
	stallTimeout = 5 * time.Minute
	// checkTimeout lets the cluster notice a failure, or elect a placement driver, before a change is refused.
	checkTimeout = 20 * time.Second
	// progressInterval is the least time between two lines of a wait.
	progressInterval = 5 * time.Second
)

// Rollout is one run of a command.
type Rollout struct {
	Dir bundle.Dir
	// Machines is nil if the administrator installs the bundles.
	Machines Machines
	// Connect returns the cluster that accepts the given access.
	Connect  func(bundle.Access) Cluster
	Probe    func(ctx context.Context, addr string) (bundle.Handshake, error)
	Progress io.Writer

	// described and unreachable hold the answer of each host that was asked.
	described   map[string]bundle.Description
	unreachable map[string]error
}

// Outcome says how far a change has come.
type Outcome struct {
	bundle.Result
	// AwaitsBundles is the sign that the administrator has yet to install them. It is empty if there is none.
	AwaitsBundles string
	// AwaitsClients says that a rotation goes on once the clients trust the new CA.
	AwaitsClients bool
}

// Change makes a change that needs nothing but new bundles.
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
	// Every machine gets the new revision, and then refuses a stale copy of the directory.
	if result, err = r.Dir.Bundles(); err != nil {
		return Outcome{}, err
	}
	err = r.install(ctx, result)
	return Outcome{Result: result}, cmp.Or(err, r.missed(result.State))
}

// begin returns the directory's state, unless a machine shows that it is stale.
func (r *Rollout) begin(ctx context.Context) (bundle.State, error) {
	s, err := r.Dir.State()
	if err != nil {
		return s, err
	}
	return s, r.inspect(ctx, s)
}

// inspect asks the machines of a plan for their revisions. A machine that is down is left out, so
// that it cannot prevent the repair of another.
func (r *Rollout) inspect(ctx context.Context, s bundle.State) error {
	if r.Machines == nil {
		return nil
	}
	if r.described == nil {
		r.described, r.unreachable = map[string]bundle.Description{}, map[string]error{}
	}
	for _, host := range s.Hosts() {
		if _, known := r.described[host]; known || r.unreachable[host] != nil {
			continue
		}
		switch d, err := r.Machines.Describe(ctx, host, false); {
		case errors.Is(err, ErrUnreachable):
			r.unreachable[host] = err
			r.sayf("%v", err)
		case err != nil:
			return err
		case d.Cluster == s.Plan.ID && !s.Revisions.Includes(d.Revisions):
			return fmt.Errorf("%s: %w", host, bundle.ErrStale)
		default:
			r.described[host] = d
		}
	}
	if len(r.described) == 0 {
		return errors.New("ssh can log in to no machine: set the user and the key in ~/.ssh/config, or leave out --ssh")
	}
	return nil
}

// install stops at the first failure, so that a bad change harms one machine at most. The backup's
// machines come late, because that service needs the others.
func (r *Rollout) install(ctx context.Context, result bundle.Result) error {
	if err := r.inspect(ctx, result.State); err != nil || r.Machines == nil {
		return err
	}
	var first, last []bundle.Written
	for _, b := range result.Bundles {
		m, _ := result.Plan.Machine(b.Host)
		switch {
		case b.Retired && r.described[b.Host].Cluster != result.Plan.ID:
			r.sayf("%s is down or has had no bundle: make sure that its services never start again", b.Host)
		case r.unreachable[b.Host] != nil:
		case result.Backup.RunsOn(m):
			last = append(last, b)
		default:
			first = append(first, b)
		}
	}
	for _, b := range append(first, last...) {
		r.sayf("installing %s", b.File)
		if err := r.Machines.Install(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// missed names the machines of the plan that have not got their bundles.
func (r *Rollout) missed(s bundle.State) (err error) {
	for _, m := range s.Plan.Machines {
		err = errors.Join(err, r.unreachable[m.Host])
	}
	if err != nil {
		return fmt.Errorf("%w\nThe change has not reached all machines. Bring them back, or replace or retire them, and repeat the command", err)
	}
	return nil
}

// awaitEffect waits for the effect of the bundles. If the administrator installs them, it looks
// once, and notes in the outcome what is missing.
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

// await repeats a step until it succeeds, for as long as it makes progress.
func (r *Rollout) await(ctx context.Context, step func() error) error {
	err := r.retry(ctx, stallTimeout, step)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errLogin) {
		// The text alone is passed on, because a refusal would promise that nothing has changed.
		return fmt.Errorf("no progress for %v: %s\nSee miructl cluster health, and repeat the command to go on", stallTimeout, err.Error())
	}
	return err
}

// remaining is the error of a step with a count of work, which may take any time while the count falls.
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
