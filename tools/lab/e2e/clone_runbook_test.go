package e2e

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

func TestEndToEndTheRunbookClonesFromVolumeSnapshots(t *testing.T) {
	skipIfShort(t)
	authority := tlstest.NewAuthority(t)
	clone, asNode := planProtectedStores(t, authority, 3)
	original, _ := planProtectedStores(t, authority, 3) // its profile stays in use
	original.begin()
	original.save("ann", "user add ann --role readonly --generate-password")
	original.loadNumbered(100)

	clone.followSnapshotRunbook(original.snapshotVolumes(), asNode)
	clone.expectNumbered(100)
	clone.expect("kv put k v --user ann --password-file "+original.dir+"/ann", 3, "write")
	clone.run("kv del k00001")
	original.awaitHealthy()
	original.expectNumbered(100)
	expectRunning(t, original.all()...)
	if clone.id() == original.id() {
		t.Error("the clone has the ID of its original")
	}
}

// One store is down and behind when the snapshots are taken. Before the restore, the operator has tried
// to start another on its snapshot, which has recorded a refusal there.
func TestEndToEndTheRunbookRestoresAnUnhealthyCluster(t *testing.T) {
	skipIfShort(t)
	c, asNode := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	c.begin()
	c.stores[2].stop()
	c.loadNumbered(100)
	volumes := c.snapshotVolumes()
	c.run("kv del k00001")
	tried := c.stores[0]
	tried.stop()
	tried.spec.Log += ".2"
	tried.start()
	tried.awaitLogged("admitted by the placement driver")
	tried.stop()
	tried.replaceFlag("--data-dir", volumes[0])
	expectText(t, tried.refuses(time.Minute), "old copy")
	tried.replaceFlag("--data-dir", tried.dataDir)

	c.followSnapshotRunbook(volumes, asNode)
	c.expectNumbered(100)
}

// snapshotVolumes copies the stores' directories at different moments, and then the driver's.
func (c console) snapshotVolumes() (dirs []string) {
	for i, p := range append(slices.Clone(c.stores), c.pd) {
		c.run(fmt.Sprintf("kv put copied %d", i))
		dirs = append(dirs, fmt.Sprintf("%s/volume-%d", c.dir, i))
		p.snapshotTo(dirs[i])
	}
	return dirs
}

// snapshotPage returns the manual's page on volume snapshots, up to its section on a return in place and from there on.
func snapshotPage(t *testing.T) (restore, inPlace string) {
	page, err := os.ReadFile("../../../docs/operations/volume-snapshots.md")
	if err != nil {
		t.Fatal(err)
	}
	restore, inPlace, _ = strings.Cut(string(page), "## Return in place")
	return restore, inPlace
}

// followSnapshotRunbook runs each command of the steps for a restore, with the directories, addresses and certificates of the test.
func (c console) followSnapshotRunbook(volumes []string, asNode string) {
	t := c.t
	page, _ := snapshotPage(t)
	ofTheMachine := regexp.MustCompile(` --(config|data-dir|endpoints|tls-[a-z]+)=\S+`)
	for _, found := range regexp.MustCompile(`(?m)^ +\$ (sudo -u miruvor )?(\S+)(.*)`).FindAllStringSubmatch(page, -1) {
		var err error
		asService, program, line := found[1] != "", found[2], ofTheMachine.ReplaceAllString(found[3], "")
		args := strings.Fields(line)
		switch {
		case program == "cd":
		case program == "systemctl":
			c.systemctlWithVolumes(args[0], args[1:], volumes)
		case program == "mv":
			inTest := strings.NewReplacer("/var/lib/miruvor/pd", c.pd.dataDir)
			err = os.Rename(inTest.Replace(args[0]), inTest.Replace(args[1]))
		case program == "miruvor-kvnode":
			for _, s := range c.stores {
				byHand := &process{t: t, spec: s.spec}
				byHand.spec.Args, byHand.spec.Log = slices.Concat(s.spec.Args, args), s.spec.Log+".by-hand"
				byHand.start()
				byHand.awaitLogged("msg=serving")
				byHand.stop()
			}
		case program == "miructl" && asService: // that user has no profile
			profile := os.Getenv("MIRUVOR_PROFILE")
			t.Setenv("MIRUVOR_PROFILE", os.DevNull)
			c.expect(line+asNode, 0, "it is restored from volumes")
			t.Setenv("MIRUVOR_PROFILE", profile)
		case program == "miructl":
			c.awaitHealthy()
			c.expect(line, 0, "")
		default:
			err = errors.New("the test does not know this command")
		}
		if err != nil {
			t.Fatalf("%s: %v", found[0], err)
		}
	}
}

// systemctlWithVolumes starts or stops services. It mounts the snapshot of each one that it has stopped.
func (c console) systemctlWithVolumes(verb string, units, volumes []string) {
	services := map[string][]*process{"miruvor-pd": {c.pd}, "miruvor-kvnode": c.stores, "miruvor-router": {c.router}}
	withVolume := append(slices.Clone(c.stores), c.pd)
	for _, unit := range units {
		for _, p := range services[unit] {
			if verb == "start" {
				p.start()
				continue
			}
			if p.child != nil {
				p.kill()
			}
			if i := slices.Index(withVolume, p); i >= 0 {
				if err := errors.Join(os.RemoveAll(p.dataDir), os.Rename(volumes[i], p.dataDir)); err != nil {
					c.t.Fatal(err)
				}
			}
		}
	}
}
