package rollout_test

import (
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

func (w *world) switchTo(mode bundle.Mode, hosts ...string) command {
	return func(r *rollout.Rollout) (rollout.Outcome, error) { return r.Switch(w.t.Context(), mode, hosts) }
}

func (w *world) expectCombined(want ...string) {
	w.t.Helper()
	got := slices.DeleteFunc(slices.Sorted(maps.Keys(w.machines)), func(host string) bool { return !w.machines[host].isCombined() })
	if !slices.Equal(got, want) {
		w.t.Errorf("%v are combined, want %v", got, want)
	}
}

func TestEachSwitchNeedsOneGrant(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.expectRefusal(w.switchTo(bundle.Combined), "a shard needs the store")
		w.grants = 1
		w.expectFailure(w.switchTo(bundle.Combined), "a shard needs the store")
		w.expectCombined("a")
		w.grants = 2
		w.runInterrupted(w.switchTo(bundle.Combined))
		w.expectCombined("a", "b", "c")

		// Another command needs a grant too, if it delivers a switch.
		must(w.switchTo(bundle.Separate, "b")(w.byHand()))
		w.expectFailure(w.beginRotation, "a shard needs the store")
		w.grants = 1
		must(w.beginRotation(w.overSSH()))
		w.expectCombined("a", "c")
	})
}

func TestASwitchTakesNoGrantForAnInstallationThatStillRuns(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.grants = 3
		must(w.switchTo(bundle.Combined, "a")(w.overSSH()))
		// The installation has restarted the store, and watches it while the command is repeated.
		const record, switching = "/etc/miruvor/bundle.json", `{"switching": true,`
		a := w.machines["a"]
		held := must(os.Open(a.Root + "/etc/miruvor"))
		check(syscall.Flock(int(held.Fd()), syscall.LOCK_EX))
		a.edit(record, "{", switching)
		time.AfterFunc(4500*time.Millisecond, func() {
			a.edit(record, switching, "{")
			held.Close()
		})

		if _, err := w.switchTo(bundle.Combined)(w.overSSH()); err != nil {
			w.t.Error(err)
		}
		w.expectCombined("a", "b", "c")
	})
}

func TestASwitchIsRefusedBeforeThePlanChanges(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.grants = 3
		check(os.WriteFile(w.machines["c"].Root+"/etc/miruvor/router.env", []byte("OTEL_SERVICE_NAME=kv"), 0o600))
		w.expectRefusal(w.switchTo(bundle.Combined), "c: the router would lose OTEL_SERVICE_NAME")
		w.machines["a"].running["miruvor-kvnode"] = false
		w.expectRefusal(w.switchTo(bundle.Combined, "a"), "cannot take over the router")
		delete(w.machines, "b")
		w.expectRefusal(w.switchTo(bundle.Combined, "b"), "no route to b")
	})
}

func TestMachinesStayCombinedThroughOtherChanges(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.grants = 3
		must(w.switchTo(bundle.Combined)(w.overSSH()))
		w.dir = bundle.Dir(w.t.TempDir())
		must(w.adopt(w.overSSH()))
		w.updateClients()
		must(w.finishRotation(w.overSSH()))

		w.machines["d"] = w.machines["a"]
		delete(w.machines, "a")
		must(w.depart(bundle.Move, "a", "d")(w.overSSH()))
		delete(w.machines, "b")
		w.boot("e")
		must(w.depart(bundle.Replace, "b", "e")(w.overSSH()))
		w.boot("f")
		must(w.overSSH().Add(w.t.Context(), []string{"f"}))
		must(w.depart(bundle.Retire, "c")(w.overSSH()))
		delete(w.machines, "c")
		w.expectMachines("d", "e", "f")
		w.expectCombined("d", "e", "f")
	})
}
