package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// One cluster serves both parts, because a start costs more than they do.
func TestEndToEndAProtectedClusterIsCheckedAndItsStoresStopInTurn(t *testing.T) {
	skipIfShort(t)
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	c.pd.spec.Args = append(c.pd.spec.Args, "--memory=128MiB")
	c.router.spec.Args = append(c.router.spec.Args, "--memory=256MiB")
	for i, s := range c.stores {
		s.spec.Args = append(s.spec.Args, fmt.Sprint("--label=zone=z", i), "--memory=512MiB")
	}
	c.startAll()
	c.expect("kv put k v", 0, "") // The follower gives up if its first login is slow.
	c.mountBackup()
	c.newFollower("@backup").start()

	// These cannot pass on one machine. The command itself waits for the others.
	const check = "cluster check -o json --wait=1m --accept=zones,drivers,routers"
	c.expectVerdicts(check, 0, map[string]string{"zones": "accepted: stores 1 and 2 have different zones", "memory": "passed", "backup": "passed"})

	c.router.stop()
	c.router.replaceFlag("--memory", "100%")
	c.router.start()
	c.run("user add default --no-password --role readwrite", "user set default --anonymous")
	c.expectVerdicts("cluster check -o json --wait=0", 6, map[string]string{"memory": "failed", "users": "failed"})

	c.expectStoresToStopInTurn()
}

func TestEndToEndTheCheckNeedsABackupThatRunsAndItsKey(t *testing.T) {
	skipIfShort(t)
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 1)
	c.startAll()
	c.expect("kv put k v", 0, "")
	c.mountBackup()
	c.save("old.pub", "backup keygen @old.key")
	c.save("new.pub", "backup keygen @new.key")
	follower, spare := c.newFollower("@backup --recipients-file @old.pub"), c.newFollower("@backup --recipients-file @old.pub")
	const check = "cluster check --accept=health,durability,zones,drivers,routers,tls,certificates,clocks,memory"

	c.router.stop()
	follower.start()
	eventually(t, time.Minute, "the backup process waits", func() error {
		log, _ := os.ReadFile(follower.spec.Log)
		return lacksText(string(log), "for the cluster")
	})
	c.router.start()
	c.expect(check+" --identity @old.key", 0, "old.key opens it")
	c.expect(check+" --wait=0", 0, "not tested")
	c.expect(check+" --identity @new.key", 6, "new.key does not open")

	follower.kill()
	c.expect(check+" --wait=0", 6, "FAILED    backup")

	c.run("kv put later v")
	c.newFollower("@backup --recipients-file @new.pub").start()
	c.expect(check+" --identity @new.key", 0, "new.key opens it")
	c.expect("backup restore @backup --identity @new.key --to-prefix restored/", 0, "2 keys written")

	spare.start()
	c.expectVerdicts(check+" --identity @new.key --wait=0 -o json", 6, map[string]string{"backup": "failed: " + c.dir + "/new.key does not open"})

	c.stores[0].kill()
	c.expect("cluster check --wait=0 --accept=backup", 6, "UNKNOWN   tls")
}

func TestEndToEndTheCheckFindsACertificateThatOutlivesItsCA(t *testing.T) {
	skipIfShort(t)
	authority := tlstest.NewAuthority(t)
	c, _ := planProtectedStores(t, authority, 1)
	ca, err := tls.LoadX509KeyPair(authority.CA(), authority.Key())
	if err != nil {
		t.Fatal(err)
	}
	ca.Leaf.NotAfter = time.Now().UTC().Add(12 * time.Hour)
	shortened, err := x509.CreateCertificate(rand.Reader, ca.Leaf, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	if err == nil {
		err = os.WriteFile(authority.CA(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: shortened}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.startAll()
	c.expect("cluster check --wait=0", 6, "stops working on "+ca.Leaf.NotAfter.Format(time.DateOnly))
}

func TestEndToEndTheCheckFindsDifferentSettingsALocalBackupAndAnotherPlan(t *testing.T) {
	skipIfShort(t)
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	odd := c.stores[1]
	odd.spec.Args = append(odd.spec.Args, "--feed-retain=1h")
	c.startAll()
	c.expect("kv put k v", 0, "")
	c.newFollower("@backup").start()
	c.run("cluster init a.invalid b.invalid c.invalid --dir @plan")

	want := map[string]string{"settings": `failed: feed-retain is "1h0m0s" for the store at ` + odd.addr, "plan": "unknown: " + c.dir + "/plan has none"}
	if diskspace.IsOnOwnDisk("", c.dir) {
		want["backup"] = "failed: the backup process"
	}
	c.expectVerdicts("cluster check -o json --wait=0 --dir @plan", 6, want)
}

// mountBackup puts @backup on another file system, as the check requires.
func (c console) mountBackup() {
	volume, err := os.MkdirTemp("/dev/shm", "miruvor-test-")
	if err == nil {
		c.t.Cleanup(func() { os.RemoveAll(volume) })
		err = os.Symlink(volume, c.dir+"/backup")
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c console) expectVerdicts(line string, code int, want map[string]string) {
	c.t.Helper()
	// On starved cores a slow disk or a late report can come when the command no longer waits for them.
	eventually(c.t, 3*time.Minute, "miructl "+line, func() error {
		got := miructl(c.t, "", c.pd.addr, c.words(line)...)
		var report struct {
			Checks []struct{ Name, Verdict, What string }
		}
		if got.code != code || json.Unmarshal([]byte(got.out), &report) != nil {
			return fmt.Errorf("%+v", got)
		}
		verdicts := map[string]string{}
		for _, r := range report.Checks {
			verdicts[r.Name] = r.Verdict + ": " + r.What
		}
		for name, prefix := range want {
			if !strings.HasPrefix(verdicts[name], prefix) {
				return fmt.Errorf("%s is %q, want %q", name, verdicts[name], prefix)
			}
		}
		return nil
	})
}

func (c console) expectStoresToStopInTurn() {
	first, second := c.stores[0], c.stores[1]
	running := fmt.Sprint("MAINPID=", os.Getpid())
	expect := func(s *process, want string, env ...string) {
		c.t.Helper()
		spec := c.stopHook(s, env...)
		if out, err := exec.Command(spec.Path, spec.Args...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			c.t.Fatalf("the stop hook of %s with %v: %v, want %q in:\n%s", s.spec.Name, env, err, want, out)
		}
	}
	expect(first, "No other store may stop", running, "STOP_WAIT=5m")
	expect(second, "stops without a grant: store 2: it must not be stopped now", running, "STOP_WAIT=0")
	expect(second, "not waiting: the store has ended", "SERVICE_RESULT=signal", "STOP_WAIT=5m")

	waiting := &process{t: c.t, spec: c.stopHook(second, running, "STOP_WAIT=5m")}
	waiting.start()
	awaitLog := func(text string) {
		eventually(c.t, 2*time.Minute, "the second stop hook", func() error {
			log, _ := os.ReadFile(waiting.spec.Log)
			return lacksText(string(log), text)
		})
	}
	awaitLog("waiting: store 2")
	first.stop()
	first.start()
	awaitLog("the store can be stopped now")
}

// stopHook is the ExecStop of the systemd unit, for a store with its flags.
func (c console) stopHook(store *process, env ...string) proc.Spec {
	line := regexp.MustCompile(`(?m)^ExecStop=\S+/miructl (.*)`).FindStringSubmatch(deployed(c.t, "systemd/miruvor-kvnode.service"))[1]
	env = append(env, "MIRUVOR_PROFILE=/dev/null", "MIRUVOR_FLAGS="+strings.Join(store.spec.Args, " "))
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		line = strings.NewReplacer("${"+name+"}", value, "$"+name, value).Replace(line)
	}
	args := slices.Concat(env, []string{built(c.t, "miructl")}, strings.Fields(line))
	return proc.Spec{Name: "stop hook", Path: "/usr/bin/env", Args: args, Log: c.dir + "/hook.log"}
}
