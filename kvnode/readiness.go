package kvnode

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// fillingName is an empty marker file in the data directory. It says that the store may still have to receive the
// replicas of an earlier store at the same address.
const fillingName = "FILLING"

// readiness holds the placement driver's verdict on whether the store is ready, so that its shards can rely on it
// (R76). The verdict affects only /readyz: the store serves in any case.
//
// Without a placement driver the last verdict holds. A process that has not received any verdict becomes ready after
// a short wait, unless it is still receiving the replicas of a replaced store. A file records that these replicas are
// outstanding, so that a restart does not hide the fact.
type readiness struct {
	dir dataDir
	log *slog.Logger

	// hold says why the store is not ready. It is nil while the store is ready.
	hold atomic.Pointer[readinessHold]

	// Once the heartbeat loop has started, only that loop uses the fields below.
	filling bool
	readyAt time.Time // when the placement driver last judged the store ready
}

// readinessHold is why a store is not ready; immutable.
type readinessHold struct {
	why string
	// until is when the store becomes ready by itself. It is zero if only the placement driver can declare the store
	// ready.
	until time.Time
}

// markFilling records that the store may still have to receive the replicas of a replaced store. Call it before a new
// store registers. At that point the store cannot know yet whether it replaces another store.
func (r *readiness) markFilling() error {
	if err := durable.WriteFile(r.dir.path(fillingName), nil, 0o600); err != nil {
		return fmt.Errorf("record that the store is empty: %w", err)
	}
	return nil
}

// start begins the wait for the placement driver's first verdict on whether the store is ready.
func (r *readiness) start(now time.Time) {
	_, err := os.Stat(r.dir.path(fillingName))
	r.filling = !errors.Is(err, os.ErrNotExist)
	if r.filling {
		r.hold.Store(&readinessHold{why: "it began empty, and no placement driver has confirmed that it has its replicas"})
		return
	}
	r.hold.Store(&readinessHold{why: "no placement driver has confirmed yet that it has caught up", until: now.Add(firstVerdictTimeout)})
}

// observe applies the readiness verdict in a heartbeat response. Placement drivers up to release 0.5 send none,
// and the store then counts as ready.
func (r *readiness) observe(verdict *pdpb.StoreReadiness, now time.Time) {
	switch {
	case verdict != nil && !verdict.Known:
		return
	case verdict.GetObstacle() == "":
		r.readyAt = now
		r.hold.Store(nil)
	case verdict.Filling || now.Sub(r.readyAt) >= unreadyAfter:
		r.hold.Store(&readinessHold{why: verdict.Obstacle})
	}
	r.recordFilling(verdict.GetFilling())
}

func (r *readiness) recordFilling(filling bool) {
	if filling == r.filling {
		return
	}
	r.filling = filling
	var err error
	if filling {
		err = r.markFilling()
	} else {
		err = errors.Join(ignoreMissing(os.Remove(r.dir.path(fillingName))), durable.SyncDir(string(r.dir)))
	}
	if err != nil {
		r.log.Warn("cannot record whether this store has its replicas; check the disk", "cause", err)
	}
}

// check returns why the store is not ready, or nil.
func (r *readiness) check(now time.Time) error {
	hold := r.hold.Load()
	if hold == nil || !hold.until.IsZero() && now.After(hold.until) {
		return nil
	}
	return fmt.Errorf("the store serves, but %s; to do: stop no other store, and see miructl cluster health", hold.why)
}
