// Package durability leads a running cluster into a mode of durability, for `miructl cluster durability`.
//
// A mode is a combination of the settings raft.log and wal.sync, which change one at a time (R53). The package keeps no
// state. It derives each step from the placement driver's plan, so a run can be interrupted and repeated. It imports
// no package of miructl but admin and exit.
package durability

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// patience is how long a run waits for stores and shards to confirm its steps, which takes them about a second each.
	patience  = 30 * time.Second
	pollEvery = 200 * time.Millisecond
)

// Result describes the cluster at the end of a run.
type Result struct {
	adminview.Promise
	// Target is the mode that was asked for. Without a request, it is the mode to which the cluster is changing.
	Target metapb.DurabilityMode `json:"target"`
	// Restart lists the stores that must restart to move their Raft logs.
	Restart []ident.StoreID `json:"restart_stores,omitempty"`
	// Waits says what the change waits for. It is empty once the change is complete.
	Waits string `json:"waits,omitempty"`
	// Rerun says that a step remains after that wait.
	Rerun bool `json:"run_again,omitempty"`
}

// RestartInWords names the stores that must restart, of which there must be some.
func (r Result) RestartInWords() string { return storesInWords(r.Restart) }

// Change is one run of the command.
type Change struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal
	// Confirm asks the user to accept a consequence by typing some words.
	Confirm func(consequence, words string) error
	// Wait, unless it is zero, limits the run, which then also waits for restarts.
	Wait time.Duration
}

// Show describes the cluster's mode, and any change that is under way.
func (c Change) Show(ctx context.Context) (Result, error) {
	s, err := c.read(ctx)
	if err != nil {
		return Result{}, err
	}
	result := s.result(s.plan.Target.Mode())
	result.Rerun = false
	return result, nil
}

// Select takes the steps to a mode. It returns when the cluster has the mode, stores must restart, or its time is up.
func (c Change) Select(ctx context.Context, mode metapb.DurabilityMode) (Result, error) {
	s, err := c.read(ctx)
	if err != nil {
		return Result{}, err
	}
	if consequence := s.riskOf(mode); consequence != "" {
		if err := c.Confirm(consequence, "risk losing writes"); err != nil {
			return Result{}, err
		}
	}
	r := run{Change: c, mode: mode}
	result, err := r.advance(ctx, s)
	if err != nil && r.changed {
		err = exit.PartlyDone(err)
	}
	return result, err
}

type run struct {
	Change
	mode    metapb.DurabilityMode
	changed bool
	noted   string // the wait that the user last heard of
}

func (r *run) advance(ctx context.Context, s state) (Result, error) {
	began := time.Now()
	for {
		result, request := s.result(r.mode), s.nextStep(r.mode)
		var err error
		switch waited := time.Since(began); {
		case request != nil && (!r.changed || waited < max(r.Wait, patience)):
			err = r.set(ctx, request)
		case result.Waits == "", r.Wait > 0 && waited > r.Wait, r.Wait == 0 && (len(result.Restart) > 0 || waited > patience):
			return result, nil
		default:
			err = r.pause(ctx, result.Waits, waited)
		}
		if err != nil {
			return result, err
		}
		if s, err = r.read(ctx); err != nil {
			return result, err
		}
	}
}

func (r *run) set(ctx context.Context, request *pdpb.SetConfigRequest) error {
	return r.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		if _, err := pd.Placement().ChangeSetting(ctx, request); err != nil {
			return r.Cluster.Explain(err)
		}
		r.changed = true
		r.Terminal.Notef("%s is now %s", request.Name, request.Value)
		return nil
	})
}

// pause waits before the next look at the cluster. It mentions only waits that take longer than usual.
func (r *run) pause(ctx context.Context, waits string, waited time.Duration) error {
	if waits != r.noted && waited > 3*time.Second {
		r.noted = waits
		r.Terminal.Notef("waiting for %s", waits)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pollEvery):
		return nil
	}
}

func (c Change) read(ctx context.Context) (s state, err error) {
	err = c.Cluster.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		status, err := pd.ClusterStatus(ctx)
		if err != nil {
			return c.Cluster.Explain(err)
		}
		stores, err := pd.ListStores(ctx)
		if err != nil {
			return c.Cluster.Explain(err)
		}
		s = newState(status, stores.Stores)
		return nil
	})
	return s, err
}
