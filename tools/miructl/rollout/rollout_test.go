package rollout_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

type command func(*rollout.Rollout) (rollout.Outcome, error)

func (w *world) depart(kind bundle.DepartureKind, args ...string) command {
	return func(r *rollout.Rollout) (rollout.Outcome, error) {
		return r.Depart(w.t.Context(), must(bundle.ParseDeparture(kind, args...)))
	}
}

func (w *world) beginRotation(r *rollout.Rollout) (rollout.Outcome, error) {
	return r.BeginRotation(w.t.Context(), "")
}

func (w *world) finishRotation(r *rollout.Rollout) (rollout.Outcome, error) {
	return r.FinishRotation(w.t.Context())
}

func (w *world) adopt(r *rollout.Rollout) (rollout.Outcome, error) {
	return r.Adopt(w.t.Context(), rollout.Adoption{Host: "b"})
}

// runInterrupted interrupts a command after each installation, and repeats it once more when it is done.
func (w *world) runInterrupted(c command) {
	w.interruptions = map[string]bool{}
	err := errInterrupted
	for errors.Is(err, errInterrupted) {
		_, err = c(w.overSSH())
	}
	check(err)
	w.interruptions = nil
	must(c(w.overSSH()))
}

// runByHand repeats a command too early, after each single bundle.
func (w *world) runByHand(c command) {
	for o := must(c(w.byHand())); o.AwaitsBundles != ""; o = must(c(w.byHand())) {
		for i, b := range o.Bundles {
			if i > 0 {
				must(c(w.byHand()))
			}
			check(w.Install(w.t.Context(), b))
		}
	}
}

func (w *world) expectFailure(c command, want string) {
	w.t.Helper()
	if _, err := c(w.overSSH()); err == nil || !strings.Contains(err.Error(), want) {
		w.t.Errorf("got the error %v, want one with %q", err, want)
	}
}

func (w *world) expectRefusal(c command, want string) {
	w.t.Helper()
	before := must(w.dir.State()).Digest
	w.expectFailure(c, want)
	if must(w.dir.State()).Digest != before {
		w.t.Errorf("the plan changed before the refusal with %q", want)
	}
}

func (w *world) expectRefusedBundle(o rollout.Outcome, host, want string) {
	w.t.Helper()
	b := o.Bundles[slices.IndexFunc(o.Bundles, func(b bundle.Written) bool { return b.Host == host })]
	if err := w.Install(w.t.Context(), b); err == nil || !strings.Contains(err.Error(), want) {
		w.t.Fatalf("the installation on %s has the error %v, want one with %q", host, err, want)
	}
}

// expectMachines checks that these are the cluster: each has a store, a placement driver and the list of all.
func (w *world) expectMachines(hosts ...string) {
	w.t.Helper()
	v, backups := must(w.Look(w.t.Context())), 0
	slices.Sort(v.Status.Pds)
	for _, host := range hosts {
		m := w.machines[host]
		listed := must(yamledit.Parse(m.text(configFile))).Section("router").List("pd")
		if slices.Sort(listed); !slices.Equal(listed, v.Status.Pds) || !m.running["miruvor-pd"] || !slices.Contains(v.Stores, m.store) {
			w.t.Errorf("%s runs %v and lists %v; the cluster has %v", host, m.running, listed, v)
		}
		if m.running["miruvor-backup"] {
			backups++
		}
	}
	if left := must(w.dir.State()).Unfinished; len(v.Stores) != len(hosts) || backups != 1 || len(left) > 0 {
		w.t.Errorf("%d stores, %d backups, unfinished: %v", len(v.Stores), backups, left)
	}
}

func (w *world) expectOnlyTheNewCA() {
	w.t.Helper()
	want := string(authority.Encode(must(authority.Dir(w.dir).Signer())))
	for host, m := range w.machines {
		if m.text(caFile) != want || m.certificate().VerifyHostname("lb.test") != nil {
			w.t.Errorf("%s has the names %v, and trusts\n%s", host, m.certificate().DNSNames, m.text(caFile))
		}
	}
}

func eitherWay(t *testing.T, hosts string, test func(w *world, run func(command))) {
	t.Parallel()
	t.Run("ssh", func(t *testing.T) { inWorld(t, hosts, func(w *world) { test(w, w.runInterrupted) }) })
	t.Run("by hand", func(t *testing.T) { inWorld(t, hosts, func(w *world) { test(w, w.runByHand) }) })
}

func TestMachinesAreRetiredMovedAndReplaced(t *testing.T) {
	eitherWay(t, "a b c d", func(w *world, run func(command)) {
		run(w.depart(bundle.Retire, "a"))
		w.expectMachines("b", "c", "d")

		w.machines["e"] = w.machines["b"]
		delete(w.machines, "b")
		run(w.depart(bundle.Move, "b", "e"))
		w.expectMachines("e", "c", "d")

		delete(w.machines, "d")
		w.boot("f")
		run(w.depart(bundle.Replace, "d", "f"))
		w.expectMachines("e", "c", "f")

		w.boot("f")
		run(w.depart(bundle.Replace, "f"))
		w.expectMachines("e", "c", "f")
	})
}

func TestAnUnsafeDepartureIsRefused(t *testing.T) {
	inWorld(t, "a b c d", func(w *world) {
		w.expectRefusal(w.depart(bundle.Move, "a", "typo"), "Give the machine that address first")
		w.expectRefusal(func(r *rollout.Rollout) (rollout.Outcome, error) { return r.Add(w.t.Context(), []string{"typo"}) }, "no route")
		successor := w.machines["d"]
		delete(w.machines, "d")
		w.expectRefusal(w.depart(bundle.Retire, "a"), "must take over from a")
		w.machines["d"] = successor
		w.boot("e")
		w.expectRefusal(w.depart(bundle.Replace, "a", "e"), "that machine is not lost")
		w.machines["e"] = w.machines["a"]
		w.expectRefusal(w.depart(bundle.Move, "a", "e"), "a shard needs the store")
		delete(w.machines, "e")

		delete(w.machines, "c")
		w.expectRefusal(w.depart(bundle.Retire, "a"), "only 2 of 3 run")
		must(w.depart(bundle.Retire, "c")(w.overSSH()))
		w.expectMachines("a", "b", "d")
		w.expectRefusal(w.depart(bundle.Retire, "a"), "too few machines")
	})
}

func TestAnUnfinishedRetirementWaitsForTheRepairOfAnotherMachine(t *testing.T) {
	inWorld(t, "a b c d", func(w *world) {
		must(w.depart(bundle.Retire, "c")(w.byHand()))
		w.boot("b")
		w.expectFailure(w.depart(bundle.Replace, "b"), "cannot spare the placement driver of c")
		if !w.machines["c"].running["miruvor-pd"] || !w.machines["b"].running["miruvor-pd"] {
			w.t.Error("the retirement went on, or the replacement did not")
		}
		must(w.depart(bundle.Retire, "c")(w.overSSH()))
		w.expectMachines("a", "b", "d")
	})
}

func TestAMoveToAnotherMachineIsRefused(t *testing.T) {
	inWorld(t, "a b c d", func(w *world) {
		must(w.depart(bundle.Retire, "d")(w.overSSH()))
		w.expectRefusal(w.depart(bundle.Move, "c", "d"), "d does not have the data of c")
		w.boot("e")
		w.expectRefusal(w.depart(bundle.Move, "c", "e"), "e does not have the data of c")

		w.expectRefusedBundle(must(w.depart(bundle.Move, "c", "e")(w.byHand())), "e", "undo the move with miructl cluster move-machine e c")
		must(w.depart(bundle.Move, "e", "c")(w.overSSH()))
		w.expectMachines("a", "b", "c")

		check(os.MkdirAll(w.machines["e"].Root+"/var/lib/miruvor/kvnode/db", 0o700))
		w.expectRefusal(w.depart(bundle.Move, "c", "e"), "the store of c still runs")
	})
}

func TestAMoveIsUnfinishedWhileAMachineListsTheOldAddress(t *testing.T) {
	inWorld(t, "a b c d", func(w *world) {
		away, move := w.machines["d"], w.depart(bundle.Move, "c", "e")
		w.machines["e"] = w.machines["c"]
		delete(w.machines, "c")
		delete(w.machines, "d")
		w.expectFailure(move, "has not reached all machines")
		if len(must(w.dir.State()).Unfinished) == 0 {
			w.t.Error("the move counts as finished")
		}
		w.machines["d"] = away
		if left := must(move(w.overSSH())).Unfinished; len(left) > 0 {
			w.t.Errorf("%v is still unfinished", left)
		}
	})
}

func TestAMoveWithoutTheDataRemovesNoStore(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		w.machines["d"] = w.machines["c"]
		w.machines["d"].store = nil
		delete(w.machines, "c")
		w.expectFailure(w.depart(bundle.Move, "c", "d"), "has not moved to d: mount its data disk")
	})
}

func TestARotationWithoutTheFormerKeyLocksNoPeerOut(t *testing.T) {
	eitherWay(t, "a b c", func(w *world, run func(command)) {
		check(os.Remove(authority.Dir(w.dir).Key()))
		run(w.beginRotation)
		w.updateClients()
		run(w.finishRotation)
		w.expectOnlyTheNewCA()
	})
}

func TestADirectoryIsRebuiltWhileAMachineIsLost(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		former := w.dir
		w.dir = bundle.Dir(w.t.TempDir())
		delete(w.machines, "c")
		w.expectFailure(w.adopt, "has not reached all machines")
		w.expectFailure(w.finishRotation, "has not reached all machines")

		w.updateClients()
		w.boot("d")
		must(w.depart(bundle.Replace, "c", "d")(w.overSSH()))
		must(w.finishRotation(w.overSSH()))
		w.expectMachines("a", "b", "d")
		w.expectOnlyTheNewCA()

		w.dir = former
		w.expectRefusal(w.beginRotation, "outdated")
	})
}

func TestAClusterThatWasSetUpByHandIsAdopted(t *testing.T) {
	inWorld(t, "a b c", func(w *world) {
		a, c := w.machines["a"], w.machines["c"]
		w.machines["b"].edit("/etc/miruvor/bundle.json", `"host": "b"`, `"host": "before-a-move-by-hand"`)
		for _, m := range []*machine{a, c} {
			check(errors.Join(os.Remove(m.Root+"/etc/miruvor/bundle.json"), os.Remove(m.Root+"/var/lib/miruvor/bundle.json")))
			check(os.MkdirAll(m.Root+"/var/lib/miruvor/kvnode/db", 0o700))
			m.edit(configFile, "kvnode:\n", "kvnode:\n  log-level: debug\n")
		}
		a.edit(backupEnv, "--users", "--keep=720h")
		w.dir = bundle.Dir(w.t.TempDir())

		c.edit(configFile, "node.pem", "mine.pem")
		w.expectFailure(w.adopt, "kvnode needs tls-cert: "+certFile)
		c.edit(configFile, "mine.pem", "node.pem")
		w.runInterrupted(w.adopt)
		w.updateClients()
		must(w.finishRotation(w.overSSH()))

		w.expectMachines("a", "b", "c")
		w.expectOnlyTheNewCA()
		want := "MIRUVOR_BACKUP=/mnt/backup --users --recipient=" + must(w.dir.Backup()).Recipient + " --keep=720h\n"
		if a.text(backupEnv) != want || a.setting("kvnode", "log-level") != "debug" {
			w.t.Errorf("the machine has\n%s\n%s", a.text(backupEnv), a.text(configFile))
		}
	})
}
