package spread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Step names a point that a job has reached.
type Step string

// The steps, in their order. A job repeats some of them after a failure.
const (
	Begun     Step = "begun"
	Cleared   Step = "cleared"
	Copied    Step = "copied"
	Paused    Step = "paused"
	Closed    Step = "closed"
	CaughtUp  Step = "caught up"
	Sealed    Step = "sealed"
	Committed Step = "committed"
	Moved     Step = "moved"
	Deleted   Step = "deleted"
	Done      Step = "done"
)

// Job is one run of `miructl namespace spread`.
type Job struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Namespace is the namespace as the placement driver has listed it.
	Namespace *pdpb.NamespaceStatus
	// Cancel deletes the copy that an earlier run has begun, and keeps the namespace in one shard.
	Cancel bool
	// Reached is called after each step. The job waits for it.
	Reached func(Step)
	// RoundTime returns how long the current round copies further keys. Only tests set it.
	RoundTime func() time.Duration

	*attempt
	result Result
	meter  meter
}

// Result says what a job has done.
type Result struct {
	Namespace string `json:"namespace"`
	Spread    bool   `json:"spread"`
	// Deleted counts the keys of the prefix that does not serve.
	Deleted int64 `json:"deleted_keys"`
	// PauseMs is an upper bound of the time for which clients waited in the switch, or zero if this run made none.
	PauseMs int64 `json:"pause_ms"`
}

// Run spreads the namespace, or finishes the work of an earlier run. When ctx ends, it stops as if it were killed.
func (j *Job) Run(ctx context.Context) (Result, error) {
	n := j.Namespace.Namespace
	j.result = Result{Namespace: n.Name, Spread: n.Spread}
	switch {
	case n.Removing:
		return j.result, exit.Negative(admin.BeingRemoved(n))
	case n.Spread && j.Cancel:
		return j.result, tooLateToCancel(n.Name)
	case n.Spreading == nil && (n.Spread || j.Cancel):
		return j.result, nil
	}
	err := j.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		j.attempt = newAttempt(j.Cluster, kv, n)
		defer j.disconnect()
		defer j.keepReporting(ctx)()
		return j.explain(j.run(ctx))
	})
	return j.result, err
}

func tooLateToCancel(name string) error {
	return exit.Negative(fmt.Errorf("namespace %s is spread already, and only a restore takes it back to one shard: run the command without --cancel", name))
}

// Progress returns the stage, and how far the job is in it. It may be called by any goroutine.
func (j *Job) Progress() (pdpb.SpreadStage, *metapb.SpreadProgress) { return j.meter.read() }

// announce tells the user of a new stage.
func (j *Job) announce(stage pdpb.SpreadStage, meaning string) {
	if j.meter.enter(stage) {
		j.Terminal.Notef("%s: %s", access.StageName(stage), meaning)
	}
}

// keepReporting lets the routers hear from the job, so that others see its progress, and health does not report it as
// stopped (G13). Its calls only read a gate.
func (j *Job) keepReporting(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for began := time.Now(); wait(ctx, reportEvery); {
			_, p := j.Progress()
			p.Attempt, p.ElapsedMs = j.id, uint64(time.Since(began).Milliseconds())
			_, _ = j.Send(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: j.oldPrefix, NamespaceId: j.namespaceID}, Progress: p})
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (j *Job) explain(err error) error {
	switch {
	case err == nil || !j.begun || errors.Is(err, admin.ErrSuperseded):
		return exit.AfterEffect(err, j.begun)
	case j.Record.Spread:
		return exit.Incomplete(fmt.Errorf("namespace %s is spread, but its old keys still take disk space: %w\nRun the command again.", j.Record.Name, err))
	}
	return exit.PartlyDone(fmt.Errorf("%w\nNamespace %s keeps serving. Run the command again, or delete the copy with --cancel.", err, j.Record.Name))
}

func (j *Job) run(ctx context.Context) error {
	found, err := j.readGate(ctx, j.oldPrefix)
	if err != nil {
		return err
	}
	// If the policy disagrees, it was restored from before the commit, and only the new prefix has the data (G10).
	hasMoved := found.Gate.GetKind() == moved && found.Gate.NamespaceId == j.namespaceID
	if err := j.begin(ctx, hasMoved); err != nil {
		return err
	}
	switch {
	case j.Record.Spread, j.Cancel:
	case hasMoved:
		err = j.commitAgain(ctx, found.TimeMs)
	default:
		err = j.move(ctx)
	}
	if err != nil {
		return err
	}
	return j.clean(ctx)
}

func (j *Job) begin(ctx context.Context, hasMoved bool) error {
	stage := access.Copying
	switch {
	case j.Cancel && hasMoved:
		return tooLateToCancel(j.Record.Name)
	case j.Cancel:
		stage = access.Cleaning
	case j.Namespace.Namespace.Spreading == nil && !hasMoved:
		if err := j.mustBeUnused(ctx); err != nil {
			return err
		}
	}
	if err := j.enter(ctx, stage, 0); err != nil {
		return err
	}
	j.begun = true
	j.Reached(Begun)
	return nil
}

// mustBeUnused keeps the job from clearing keys that no earlier run has written. Clients cannot have written behind a gate.
func (j *Job) mustBeUnused(ctx context.Context) error {
	if found, err := j.readGate(ctx, j.newPrefix); err != nil || found.Gate.GetKind() != open {
		return err
	}
	for record, err := range j.kv().Scan(ctx, client.Range{Prefix: j.newPrefix, Limit: 1, KeysOnly: true}) {
		if err != nil {
			return err
		}
		return exit.Negative(fmt.Errorf("the key %.80q has the prefix that the namespace needs: save and delete all keys that begin with %s",
			record.Key, j.newPrefix))
	}
	return nil
}

// move returns nil once the namespace is spread.
func (j *Job) move(ctx context.Context) error {
	if j.RoundTime == nil {
		j.RoundTime = func() time.Duration { return defaultRoundTime }
	}
	pace := bulk.NewPacer(writesInFlight)
	defer j.yieldToClients(ctx, pace)()
	for starts := 1; ; starts++ {
		err := j.copyAndSwitch(ctx, &copier{attempt: j.attempt, roundTime: j.RoundTime, pace: pace, meter: &j.meter})
		if !errors.Is(err, errStartOver) || starts == maxStarts {
			return err
		}
		j.Terminal.Warnf("%v", err)
	}
}

// yieldToClients notices later clients by their writes, because routers do not count the job's.
func (j *Job) yieldToClients(ctx context.Context, pace *bulk.Pacer) (stop func()) {
	_, routers, _ := j.Cluster.FindRouters(ctx) // Without any, only slow batches narrow the pace.
	clients := j.Cluster.ObserveClients(routers, func(note string) { j.Terminal.Notef("%s", note) })
	return pace.YieldTo(ctx, clients, func(t bulk.Traffic) float64 { return t.Writes })
}

func (j *Job) copyAndSwitch(ctx context.Context, c *copier) error {
	j.announceCopying()
	j.meter.restart(size{j.Namespace.Usage.GetKeys(), j.Namespace.Usage.GetStorageBytes()})
	if err := j.retry(ctx, c.reset); err != nil {
		return err
	}
	j.Reached(Cleared)
	for failed := uint32(0); ; failed++ {
		if err := j.catchUp(ctx, c); err != nil {
			return err
		}
		j.Reached(Copied)
		cause := j.trySwitch(ctx, c, failed)
		if cause != nil {
			// This ends the pause, and settles a commit whose outcome is unknown.
			if err := j.retry(ctx, func(ctx context.Context) error { return j.enter(ctx, access.Copying, 0) }); err != nil {
				return err
			}
		}
		switch {
		case j.Record.Spread:
			j.Reached(Committed)
			return nil
		case isFinal(cause) || failed+1 == maxSwitches:
			return cause
		}
		j.Terminal.Warnf("the namespace serves from its one shard until the next switch: %v", cause)
		j.announceCopying()
	}
}

func (j *Job) announceCopying() {
	j.announce(access.Copying, "the keys go to all shards, and the namespace keeps serving")
}

// catchUp runs rounds until all keys are copied, and a round is short (G4).
func (j *Job) catchUp(ctx context.Context, c *copier) error {
	round := func(ctx context.Context) error { return c.round(ctx, false) }
	for !c.complete {
		if err := j.retry(ctx, round); err != nil {
			return err
		}
	}
	j.meter.finish()
	for n := range maxCatchUps {
		if err := j.retry(ctx, round); err != nil || c.took <= shortRound+time.Duration(n)*catchUpAllowance {
			return err
		}
	}
	return fmt.Errorf("the namespace changes faster than it is copied, so clients would wait for %v: choose a time with fewer writes, "+
		"above all to large hashes whose fields expire", c.took.Round(time.Second))
}

// clean deletes the keys of the prefix that does not serve (G10).
func (j *Job) clean(ctx context.Context) error {
	j.result.Spread = j.Record.Spread
	j.announceCleaning()
	if j.Record.Spread {
		if err := j.retry(ctx, j.markMoved); err != nil {
			return err
		}
		j.Reached(Moved)
		if err := j.awaitRouters(ctx); err != nil {
			return err
		}
	}
	if err := j.retry(ctx, j.deleteUnused); err != nil {
		return err
	}
	j.Reached(Deleted)
	err := j.retry(ctx, func(ctx context.Context) error {
		_, err := j.Change(ctx, func(n *pdpb.Namespace, _ uint64) error {
			n.Spreading = nil
			return nil
		})
		return err
	})
	// An earlier try may have removed the attempt.
	if err != nil && !errors.Is(err, admin.ErrSuperseded) {
		return err
	}
	j.Reached(Done)
	return nil
}

func (j *Job) announceCleaning() {
	if !j.Record.Spread {
		j.announce(access.Cleaning, "the copy is being deleted")
		return
	}
	j.meter.restart(size{keys: cmp.Or(j.meter.done().keys, j.Namespace.Usage.GetKeys())})
	j.announce(access.Cleaning, "clients use all shards, and the old keys are being deleted")
}

func (j *Job) markMoved(ctx context.Context) error {
	r := j.NextGate(j.oldPrefix, moved)
	r.Durable = true
	_, err := j.SetGate(ctx, r, nil)
	return err
}

func (j *Job) awaitRouters(ctx context.Context) error {
	var unconfirmed []*pdpb.UnconfirmedRouter
	for range maxConfirmations {
		err := j.retry(ctx, func(ctx context.Context) (err error) {
			unconfirmed, err = j.Change(ctx, func(*pdpb.Namespace, uint64) error { return nil })
			return err
		})
		if err != nil || len(unconfirmed) == 0 {
			return err
		}
		wait(ctx, retryPause)
	}
	var routers []string
	for _, u := range unconfirmed {
		routers = append(routers, fmt.Sprintf("router %s may still watch them (%s)", u.Addr, u.Why))
	}
	return fmt.Errorf("%s: wait until miructl cluster health names no such router", strings.Join(routers, ", and "))
}

// deleteUnused ends with a sync, because nothing would delete keys that return after the job.
func (j *Job) deleteUnused(ctx context.Context) error {
	prefix, during, after := j.newPrefix, loading, open
	if j.Record.Spread {
		prefix, during, after = j.oldPrefix, moved, moved
	}
	r := j.NextGate(prefix, during)
	before, err := j.SetGate(ctx, r, nil)
	if err != nil {
		return err
	}
	deleted, err := j.kv().DeleteGated(ctx, r.Gate, nil, func(n uint64) { j.meter.keys.Store(uint64(j.result.Deleted) + n) })
	j.result.Deleted += int64(deleted)
	if err != nil {
		return err
	}
	r = j.NextGate(prefix, after)
	r.Durable = true
	_, err = j.SetGate(ctx, r, before)
	return err
}

// retry repeats a step, which must take a new epoch if it writes.
func (j *Job) retry(ctx context.Context, step func(context.Context) error) error {
	var failingSince time.Time
	for {
		err := step(ctx)
		// The gate of another namespace can have a later epoch too. A new revision overtakes it, unless this run is superseded.
		if errors.Is(err, admin.ErrOvertaken) {
			err = errors.Join(err, j.enter(ctx, j.Record.Spreading.Stage, 0))
		}
		if err == nil || isFinal(err) || ctx.Err() != nil {
			return err
		}
		if failingSince.IsZero() {
			failingSince = time.Now()
			j.Terminal.Warnf("trying again for up to %v: %v", patience, err)
		}
		if time.Since(failingSince) > patience || !wait(ctx, retryPause) {
			return err
		}
		if errors.As(err, new(*client.Error)) {
			j.useNextRouter(ctx, j.Cluster)
		}
	}
}

func isFinal(err error) bool {
	if errors.Is(err, errStartOver) || errors.Is(err, errTooLarge) {
		return true
	}
	if failed, ok := errors.AsType[*client.Error](err); ok {
		return failed.Reason == kvpb.Reason_REASON_PERMISSION_DENIED || failed.Reason == kvpb.Reason_REASON_UNAUTHENTICATED
	}
	return errors.Is(err, admin.ErrSuperseded) || pdclient.Refused(err)
}

// wait returns false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
