package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// restartAt starts a store again with a release that supports a level.
func (w *world) restartAt(store int, boot uint64, newest level.Level) {
	w.Helper()
	w.register(store, boot)
	id := identity(store, boot)
	id.NewestLevel = uint32(newest)
	session, err := w.Connect(id)
	if err != nil {
		w.Fatal(err)
	}
	w.sessions[store] = session
	w.report(store, true)
}

func upgradedWorld(t *testing.T) *world {
	w := newWorld(t)
	for store := 1; store <= 3; store++ {
		w.restartAt(store, 2, level.Newest)
	}
	return w
}

func (w *world) attachSupporting(newest level.Level) Attachment {
	a := w.AttachRouter(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(newest)})
	w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1"}, w.now)
	return a
}

// wantsDueAfter lets time pass while the stores report, and checks which level is then due.
func (w *world) wantsDueAfter(d time.Duration, want level.Level) {
	w.Helper()
	w.pass(d)
	for store := 1; store <= 3; store++ {
		w.report(store, false)
	}
	w.ExpireRouters(w.now)
	w.wants(w.DueLevel(w.now), want)
}

func TestAnyOldProcessBlocksTheLevelRaiseAndIsListed(t *testing.T) {
	for want, block := range map[string]func(*world){
		"store 2 supports only level":    func(w *world) { w.restartAt(2, 3, level.Oldest) },
		"store 3 is not connected":       func(w *world) { w.Hangup(w.sessions[3]) },
		"store 1 is not connected":       func(w *world) { w.register(1, 3) },
		"router r:1 supports only level": func(w *world) { w.AttachRouter(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(level.Oldest)}) },
		"driver b is not connected":      func(w *world) { w.SetAbsentDrivers([]string{"b"}) },
		"router r:1 is not connected":    func(w *world) { w.DetachRouter(w.attachSupporting(level.Newest)) },
		"router r:2 is not connected":    func(w *world) { w.RestoreRouter(RouterID{"r:2", "a:1"}, level.Oldest) },
		"driver b supports only level":   func(w *world) { w.SetDrivers([]Process{{Name: "driver b", Newest: level.Oldest}}) },
	} {
		w := upgradedWorld(t)
		if due := w.DueLevel(w.now); due != level.Newest {
			t.Fatalf("level %d is due after the upgrade", due)
		}
		block(w)
		blockers := w.Summary(w.now).Level.Blockers
		if due := w.DueLevel(w.now); due != level.Oldest || len(blockers) != 1 || !strings.Contains(blockers[0].What, want) {
			t.Errorf("%s: level %d is due, blocked by %v", want, due, blockers)
		}
	}
}

func TestEveryStartRestartsTheWaitingTime(t *testing.T) {
	for name, start := range map[string]func(*world){
		"store":  func(w *world) { w.restartAt(2, 3, level.Newest) },
		"router": func(w *world) { w.AttachRouter(&pdpb.RouterReport{NewestLevel: uint32(level.Newest)}) },
		"driver": func(w *world) { w.SetDrivers([]Process{{Start: 8, Newest: level.Newest}}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := upgradedWorld(t)
			w.SetRaiseAfter(time.Hour)
			w.wantsDueAfter(0, level.Oldest)
			w.wantsDueAfter(59*time.Minute, level.Oldest)
			start(w)
			w.wantsDueAfter(0, level.Oldest)
			w.wantsDueAfter(59*time.Minute, level.Oldest)
			w.wantsDueAfter(time.Minute, level.Newest)
		})
	}
}

func TestTheWaitingTimeBeginsWhenTheLastOldProcessHasGone(t *testing.T) {
	for name, stay := range map[string]func(*world) (leave func()){
		"a router stops": func(w *world) func() {
			a := w.AttachRouter(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(level.Oldest)})
			return func() { w.DetachRouter(a) }
		},
		"a silent router announces its stop": func(w *world) func() {
			a := w.attachSupporting(level.Oldest)
			return func() {
				w.ApplyRouterState(a, &pdpb.RouterState{Instance: "a:1", Stopping: true}, w.now)
				w.DetachRouter(a)
			}
		},
		"a lost router is forgotten": func(w *world) func() {
			w.DetachRouter(w.attachSupporting(level.Newest - 1))
			return func() { w.ForgetRouter("r:1", w.now) }
		},
		"a driver stops": func(w *world) func() {
			w.SetDrivers([]Process{{Name: "driver b", Newest: level.Oldest}})
			return func() { w.SetDrivers(nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := upgradedWorld(t)
			w.SetRaiseAfter(time.Hour)
			leave := stay(w)
			w.wantsDueAfter(0, level.Oldest)
			w.wantsDueAfter(1000*time.Hour, level.Oldest)
			w.wants(len(w.Summary(w.now).Level.Blockers), 1)
			leave()
			w.wantsDueAfter(0, level.Oldest)
			w.wantsDueAfter(59*time.Minute, level.Oldest)
			w.wantsDueAfter(time.Minute, level.Newest)
		})
	}
}

func TestALostRouterOfTheNewestLevelBlocksTheRaiseForADay(t *testing.T) {
	w := upgradedWorld(t)
	w.DetachRouter(w.attachSupporting(level.Newest))
	w.wantsDueAfter(24*time.Hour, level.Oldest)
	w.wantsPart(w.Summary(w.now).Level.Blockers[0].Todo, "`miructl cluster forget-router r:1`")
	w.wantsDueAfter(time.Second, level.Newest)
}

func TestAReplicaAboveTheStoredLevelRaisesItAtOnce(t *testing.T) {
	w := upgradedWorld(t)
	w.SetRaiseAfter(time.Hour)
	r := running(1, 1, 1, 5)
	r.Level = uint32(level.Newest)
	w.report(1, false, r)
	if due := w.DueLevel(w.now); due != level.Newest {
		t.Errorf("level %d is due", due)
	}
}

func TestTheHeartbeatOfAStoreThatIsTooOldIsRefused(t *testing.T) {
	w := newWorld(t)
	w.SetLevel(level.Newest)
	if _, err := w.Connect(identity(2, 1)); err == nil || !strings.Contains(err.Error(), "store 2 is too old") {
		t.Errorf("got %v", err)
	}
}

func TestANewClusterStartsAtTheLevelOfItsOldestStore(t *testing.T) {
	w := upgradedWorld(t)
	if l := w.BootstrapLevel(w.StoreIDs()); l != level.Newest {
		t.Errorf("new stores start at level %d", l)
	}
	w.restartAt(2, 3, level.Oldest)
	if l := w.BootstrapLevel(w.StoreIDs()); l != level.Oldest {
		t.Errorf("with an old store they start at level %d", l)
	}
	for store := 1; store <= 3; store++ {
		w.report(store, false, reserved(1, store))
	}
	w.SetLevel(level.Newest)
	if f := w.Formation(1, w.now); level.Of(f.Level) != level.Newest || f.AtMs != uint64(w.now.UnixMilli()) {
		t.Errorf("formation at the newest level: %v", f)
	}
}

func TestANewShardBeginsWithTheMajoritySyncIfThePlanAndTheLevelAllowIt(t *testing.T) {
	const memory, disk = metapb.RaftLog_RAFT_LOG_MEMORY, metapb.RaftLog_RAFT_LOG_DISK
	const always, interval = metapb.WalSync_WAL_SYNC_ALWAYS, metapb.WalSync_WAL_SYNC_INTERVAL
	for _, c := range []struct {
		level level.Level
		log   metapb.RaftLog
		sync  metapb.WalSync
		want  bool
	}{
		{level.MajoritySync, memory, always, true},
		{level.MajoritySync - 1, memory, always, false},
		{level.MajoritySync, memory, interval, false},
		{level.MajoritySync, disk, always, false},
	} {
		w := upgradedWorld(t)
		for store := 1; store <= 3; store++ {
			w.report(store, false, reserved(1, store))
		}
		w.SetLevel(c.level)
		w.Durability().Apply(metapb.FirstPlan(&metapb.Durability{RaftLog: c.log, WalSync: c.sync}))
		if f := w.Formation(1, w.now); f == nil || (f.MajoritySync == metapb.MajoritySync_MAJORITY_SYNC_ON) != c.want {
			t.Errorf("%+v: the formation is %v", c, f)
		}
	}
}
