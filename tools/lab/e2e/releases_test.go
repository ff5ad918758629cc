package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
)

// upgradeOrders lists every order of a placement driver (p), a router (r) and
// three stores. The stores are alike, so their order among themselves is fixed.
func upgradeOrders() (orders []string) {
	for p := range 4 {
		for r := range 5 {
			orders = append(orders, string(slices.Insert(slices.Insert([]byte("123"), p, 'p'), r, 'r')))
		}
	}
	return orders
}

// A cluster that the old release founded is upgraded under load, process by
// process, and taken back in the same order. The orders take turns in where the
// Raft log is kept, and in whether stores are stopped or killed.
func TestTwoReleasesInEveryOrder(t *testing.T) {
	t.Parallel()
	for i, order := range upgradeOrders() {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			u := startWithOldRelease(planWithLog(t, 3, []string{"memory", "disk"}[i%2]))
			byLetter := map[rune]*process{'p': u.pd, 'r': u.router, '1': u.stores[0], '2': u.stores[1], '3': u.stores[2]}
			for _, release := range []string{u.newBin, u.oldBin} {
				for _, letter := range order {
					p := byLetter[letter]
					if i%3 == 1 && slices.Contains(u.stores, p) {
						p.kill()
					} else {
						terminateAll(p)
					}
					u.startFrom(release, p)
					u.exercise()
				}
			}
			u.finish()
		})
	}
}

// Placement drivers of both releases share an etcd and take over from each other.
func TestTwoReleasesOfPlacementDrivers(t *testing.T) {
	t.Parallel()
	c, drivers := planDrivers(t)
	u := startWithOldRelease(c, drivers[1:]...)
	for _, release := range []string{u.newBin, u.oldBin} {
		for _, d := range drivers {
			u.replace(release, d)
			leads := leading(t, drivers, u.router.addr)
			u.replace(filepath.Dir(leads.spec.Path), leads)
			u.exercise()
		}
		if release == u.newBin {
			u.ctl("config", "set", "store.down-after", "47m")
			u.ctl("config", "set", "level.raise-after", "off")
		}
	}
	expectText(t, u.oldCtl("config", "get", "store.down-after"), "47m")
	expectText(t, u.oldCtl("config", "get", "level.raise-after"), "off")
	u.finish()
}

// Replicas move from old stores to a new one and from new stores to an old one.
// If this build has a higher feature level, that is raised, and the old release cannot return.
// The old tools keep working, and the old release restores a new backup.
func TestTwoReleasesUpToTheRaise(t *testing.T) {
	t.Parallel()
	u := startWithOldRelease(planCluster(t, 3, 3))
	u.ctl("halt") // only this test moves replicas
	u.join()
	fourth := u.stores[3]
	u.awaitReplicated()
	u.moveToFourthStore(1)
	for _, p := range []*process{u.stores[0], u.stores[1], u.stores[2], u.pd, u.router} {
		u.replace(u.newBin, p)
	}
	u.replace(u.oldBin, fourth)
	u.moveToFourthStore(2)
	u.ctl("unhalt")

	if before := u.featureLevel(); before.Level < before.Newest {
		u.raiseAfterLastUpgrade()
	} else {
		t.Logf("both releases have feature level %d: there is nothing to raise", before.Level)
		u.replace(u.newBin, fourth)
	}
	u.exercise()
	u.useOldTools()
	u.finish()
	u.restoreIntoOldRelease()
}

// The data of the first release has records in the oldest formats, which the last release has raised but not rewritten.
func TestTwoReleasesOnDataOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	u := &upgrade{cluster: planWithLog(t, 4, "disk"), oldBin: releasedBin(t), newBin: built(t, "")}
	for _, p := range u.all() {
		p.install(u.oldBin)
	}
	u.want = u.startStored(releases(t)[0] + "-disk")
	for _, p := range []*process{u.stores[0], u.router} {
		terminateAll(p)
		p.expectRemedy(u.newBin)
		u.startFrom(u.oldBin, p)
	}
	eventually(t, time.Minute, "the old release to raise the level", func() error { return u.queryJSON(new(any), "cluster", "level", "raise") })
	u.awaitLevel(level.Oldest)
	u.load = u.beginVerifiedLoad()
	for _, release := range []string{u.newBin, u.oldBin, u.newBin} {
		for _, p := range u.all() {
			u.replace(release, p)
		}
		u.exercise()
	}
	u.raiseFeatureLevel()
	u.awaitVerdict(0, "good replicas")
	u.finish()
}

// raiseAfterLastUpgrade upgrades store 4, which is the last old process, and raises the feature level.
func (u *upgrade) raiseAfterLastUpgrade() {
	t, fourth := u.t, u.stores[3]
	u.expectRaiseBlockedBy("store 4")
	u.replace(u.newBin, fourth)
	u.replace(u.oldBin, u.router)
	u.expectRaiseBlockedBy("router")
	u.replace(u.newBin, u.router)
	u.show("cluster", "level")
	u.raiseFeatureLevel()
	u.awaitVerdict(0, "good replicas") // both releases have applied the same entries
	u.show("cluster", "level")
	if after := u.featureLevel(); after.CanRollBack {
		t.Errorf("a way back is reported after the raise: %+v", after)
	}
	u.exercise()

	terminateAll(u.stores[2])
	u.expectTooOld(u.stores[2])
	u.startFrom(u.newBin, u.stores[2])
	empty := u.anotherStore(t, filepath.Join(t.TempDir(), "empty"))
	empty.spec.Args = append(empty.spec.Args, fewReplicas)
	u.expectTooOld(empty)
	u.expectOldDriverNotToLead()
}

// upgrade is a cluster under verified load whose processes change their release.
type upgrade struct {
	*cluster
	oldBin, newBin string // directories of binaries
	load           *verifiedLoad
	want           contents
	rounds         int
}

func startWithOldRelease(c *cluster, otherDrivers ...*process) *upgrade {
	c.t.Helper()
	u := &upgrade{cluster: c, oldBin: releasedBin(c.t), newBin: built(c.t, "")}
	for _, p := range append(c.all(), otherDrivers...) {
		p.install(u.oldBin)
	}
	for _, s := range c.stores {
		s.spec.Args = append(s.spec.Args, fewReplicas)
	}
	for _, d := range otherDrivers {
		d.start()
	}
	c.begin()
	c.writeSamples("founded")
	u.want = c.samples()
	u.load = c.beginVerifiedLoad()
	return u
}

// releasedBin returns the directory of the last release's binaries, and skips the test without them.
func releasedBin(t *testing.T) string {
	t.Helper()
	bin := os.Getenv("MIRUVOR_BIN_BEFORE")
	if bin == "" {
		t.Skip("needs the binaries of the last release: make two-releases")
	}
	return bin
}

// install chooses the release for the next start.
func (p *process) install(bin string) {
	p.spec.Path = filepath.Join(bin, filepath.Base(p.spec.Path))
}

func (u *upgrade) replace(bin string, p *process) {
	u.t.Helper()
	terminateAll(p)
	u.startFrom(bin, p)
}

func (u *upgrade) startFrom(bin string, p *process) {
	u.t.Helper()
	u.t.Logf("%s starts from %s", p.spec.Name, bin)
	p.install(bin)
	p.start()
	u.awaitReplicated()
	eventually(u.t, time.Minute, p.spec.Name+" to be ready", p.ready)
}

// exercise gives each shard another leader, so that stores of both releases lead
// and follow. They must have all earlier writes, and take every kind of write.
func (u *upgrade) exercise() {
	u.t.Helper()
	u.rounds++
	u.rotateLeaders(u.rounds)
	u.expectSamples(u.want)
	u.want = u.addSamples(u.want, fmt.Sprint(u.rounds))
	u.oldCtl("cluster", "status")
	value := fmt.Sprint("round ", u.rounds)
	u.oldCtl("kv", "put", "by-old-miructl", value)
	expectText(u.t, u.oldCtl("kv", "get", "by-old-miructl"), value)
}

// finish compares all replicas, and fails if a process ended or a client saw an error.
func (u *upgrade) finish() {
	u.t.Helper()
	u.expectOnEveryReplica(u.want)
	u.awaitReplicated()
	u.load.finish()
}

// moveToFourthStore moves a replica by snapshot, and reads from it.
func (u *upgrade) moveToFourthStore(id uint64) {
	u.t.Helper()
	eventually(u.t, 2*time.Minute, "the move to be accepted", func() error {
		return u.queryJSON(new(any), "shard", "move", fmt.Sprint(id), "--from", fmt.Sprint(id), "--to", "4")
	})
	u.placeLeaders(func(shard uint64, _ []uint64) uint64 {
		if shard == id {
			return 4
		}
		return 3
	})
	u.nothingLeftBehind()
	u.expectSamples(u.want)
	u.exercise()
}

func (u *upgrade) expectRaiseBlockedBy(name string) {
	u.t.Helper()
	eventually(u.t, time.Minute, name+" alone to hold the level back", func() error {
		if r := u.featureLevel(); len(r.Blockers) != 1 || !strings.Contains(r.Blockers[0], name) || !r.CanRollBack {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	u.show("cluster", "health")
	u.show("cluster", "level")
	if got := u.show("cluster", "level", "raise"); got.code == 0 {
		u.t.Fatalf("the level was raised though %s is old", name)
	}
}

func (u *upgrade) expectTooOld(p *process) {
	u.t.Helper()
	p.install(u.oldBin)
	if said := p.refuses(time.Minute); !strings.Contains(said, "level") && !strings.Contains(said, "format") {
		u.t.Errorf("%s names neither a feature level nor a format: %s", p.spec.Name, said)
	}
}

// expectOldDriverNotToLead restarts the placement driver with the old release and
// back. It keeps running, because its etcd member may be needed for a quorum.
func (u *upgrade) expectOldDriverNotToLead() {
	u.t.Helper()
	terminateAll(u.pd)
	u.pd.install(u.oldBin)
	u.pd.spec.Log += ".old"
	u.pd.start()
	eventually(u.t, time.Minute, "the old placement driver to name the format", func() error {
		for _, line := range readLines(u.t, u.pd.spec.Log) {
			if !strings.Contains(line, "part=etcd") && (strings.Contains(line, "format ") || strings.Contains(line, "feature level")) {
				u.t.Logf("%s says: %s", u.pd.spec.Name, line)
				return nil
			}
		}
		return errors.New("it is not in the log")
	})
	u.expectSamples(u.want)
	if terms := u.pd.metric(u.t, "miruvor_pd_terms_total", ""); terms > 0 {
		u.t.Errorf("safety violation: the old placement driver led %v times after the raise", terms)
	}
	u.replace(u.newBin, u.pd)
}

// useOldTools runs the old miructl against the new servers.
func (u *upgrade) useOldTools() {
	u.t.Helper()
	for _, command := range []string{
		"store ls", "store get 1", "shard ls", "shard get 1", "op ls", "op history", "scheduler ls", "scheduler why store 1",
		"config get", "config set store.down-after 47m", "kv del by-old-miructl", "role add old-role", "user add old-user --role old-role --no-password",
	} {
		u.oldCtl(strings.Fields(command)...)
	}
	scan := []string{"kv", "scan", "--prefix", samplePrefix}
	old := exec.Command(filepath.Join(u.oldBin, "miructl"), append(scan, "--endpoints", u.router.addr, "--timeout", "1m")...)
	records, err := old.Output() // without its warnings
	if err != nil || withoutExpiries(string(records)) != withoutExpiries(u.ctl(scan...)) {
		u.t.Errorf("the old and the new miructl scan different records: %v", err)
	}
	backup := filepath.Join(u.t.TempDir(), "backup")
	u.oldCtl("backup", "create", backup)
	u.ctl("backup", "ls", backup, "--verify")
}

// restoreIntoOldRelease takes the only way back after the raise.
func (u *upgrade) restoreIntoOldRelease() {
	u.t.Helper()
	backup := filepath.Join(u.t.TempDir(), "backup")
	u.ctl("backup", "create", backup)
	old := planCluster(u.t, 1, 2, fewReplicas)
	for _, p := range old.all() {
		p.install(u.oldBin)
	}
	old.begin()
	output(u.t, filepath.Join(u.oldBin, "miructl"), "backup", "restore", backup, "--endpoints", old.router.addr)
	old.expectRestored(u.want)
}

func (u *upgrade) oldCtl(args ...string) string {
	u.t.Helper()
	return output(u.t, filepath.Join(u.oldBin, "miructl"), append(args, "--endpoints", u.router.addr, "--timeout", "1m")...)
}

// show logs what an operator sees.
func (u *upgrade) show(args ...string) answer {
	u.t.Helper()
	got := miructl(u.t, "", u.pd.addr, args...)
	u.t.Logf("$ miructl %s (exit code %d)\n%s%s", strings.Join(args, " "), got.code, got.out, got.err)
	return got
}
