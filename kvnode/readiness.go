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

// fillingName is an empty marker file in the data directory. A store is "filling" if it replaces another store whose
// replicas are not all rebuilt yet. The file keeps such a store unready across restarts.
const fillingName = "FILLING"

// readiness holds the placement driver's verdict on whether the store is ready (R76). The verdict affects only the
// response of /readyz. An unready store still serves requests.
//
// While no driver answers, the last verdict stays in force. A process that has had no verdict yet becomes ready after
// a short wait.
//
// The exception is a store that replaces another and may still lack replicas ("filling"). It stays unready until a
// driver says otherwise, even across restarts.
type readiness struct {
	dir dataDir
	log *slog.Logger

	// hold says why the store is not ready. It is nil while the store is ready.
	hold atomic.Pointer[readinessHold]

	// Once the heartbeat loop has started, only that loop uses the fields below.
	filling bool
	readyAt time.Time // when the placement driver last judged the store ready
}

// readinessHold says why a store is not ready. It is never modified after its creation.
type readinessHold struct {
	why string
	// until is when the store becomes ready by itself. It is zero if only the placement driver can declare the store
	// ready.
	until time.Time
}

// markFilling records on disk that this store may be "filling". A new store learns only later whether it is a
// replacement. So every new store must call markFilling before it registers.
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

// observe updates the store's readiness from the placement driver's verdict in a heartbeat response.
func (r *readiness) observe(verdict *pdpb.StoreReadiness, now time.Time) {
	switch {
	case !verdict.GetKnown():
		return
	case verdict.Obstacle == "":
		r.readyAt = now
		r.hold.Store(nil)
	case verdict.Filling || now.Sub(r.readyAt) >= unreadyAfter:
		r.hold.Store(&readinessHold{why: verdict.Obstacle})
	}
	r.recordFilling(verdict.Filling)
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
	if hold == nil || (!hold.until.IsZero() && now.After(hold.until)) {
		return nil
	}
	return fmt.Errorf("the store serves, but %s; to do: stop no other store, and see miructl cluster health", hold.why)
}
