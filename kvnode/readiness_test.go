package kvnode

import (
	"log/slog"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// readinessRig is the readiness of a store that can restart, with a clock that the test turns.
type readinessRig struct {
	*readiness
	t   *testing.T
	now time.Time
}

func newReadinessRig(t *testing.T) *readinessRig {
	r := &readinessRig{readiness: &readiness{dir: dataDir(t.TempDir())}, t: t, now: time.Now()}
	r.restart()
	return r
}

func (r *readinessRig) restart() {
	r.readiness = &readiness{dir: r.dir, log: slog.New(slog.DiscardHandler)}
	r.start(r.now)
}

func (r *readinessRig) expectAfter(d time.Duration, ready bool) {
	r.t.Helper()
	r.now = r.now.Add(d)
	if err := r.check(r.now); (err == nil) != ready {
		r.t.Errorf("ready should be %v: %v", ready, err)
	}
}

func TestARestartDoesNotMakeASuccessorReady(t *testing.T) {
	r := newReadinessRig(t)
	r.observe(&pdpb.StoreReadiness{Known: true, Filling: true, Obstacle: "it is empty"}, r.now)
	r.restart()
	r.observe(&pdpb.StoreReadiness{}, r.now)
	r.expectAfter(time.Hour, false)

	r.observe(&pdpb.StoreReadiness{Known: true}, r.now)
	r.expectAfter(0, true)
	r.restart()
	r.expectAfter(0, false)
	r.expectAfter(2*firstVerdictTimeout, true) // no placement driver answers
}

func TestOnlyALastingObstacleEndsReadiness(t *testing.T) {
	r := newReadinessRig(t)
	behind := &pdpb.StoreReadiness{Known: true, Obstacle: "it is behind"}
	r.observe(behind, r.now)
	r.expectAfter(time.Hour, false)
	r.observe(&pdpb.StoreReadiness{Known: true}, r.now)
	r.observe(behind, r.now)
	r.expectAfter(unreadyAfter, true)
	r.observe(behind, r.now)
	r.expectAfter(0, false)
}
