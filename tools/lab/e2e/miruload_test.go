package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// loadRun is a miruload in the background.
type loadRun struct {
	t   *testing.T
	cmd *exec.Cmd
	log string
}

func (c console) startMiruload(line string) loadRun {
	c.t.Helper()
	log, err := os.Create(filepath.Join(c.t.TempDir(), "miruload.log"))
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	r := loadRun{c.t, exec.CommandContext(c.t.Context(), built(c.t, "miruload"), c.words(line)...), log.Name()}
	r.cmd.Stdout, r.cmd.Stderr = log, log
	if err := r.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	return r
}

// await returns the first match of a pattern in the output.
func (r loadRun) await(pattern string) (match string) {
	r.t.Helper()
	eventually(r.t, time.Minute, "miruload to say "+pattern, func() error {
		said, _ := os.ReadFile(r.log)
		if match = regexp.MustCompile(pattern).FindString(string(said)); match == "" {
			return errors.New(string(said))
		}
		return nil
	})
	return match
}

func (r loadRun) prefix() string { return r.await(`\S*miruload-\w{8}/`) }

func (r loadRun) signal(s syscall.Signal) loadRun {
	r.cmd.Process.Signal(s)
	return r
}

// ends waits for the exit, and checks its code and the output. No operation may have failed.
func (r loadRun) ends(code int, texts ...string) loadRun {
	r.t.Helper()
	r.cmd.Wait()
	said, _ := os.ReadFile(r.log)
	good := r.cmd.ProcessState.ExitCode() == code && (code != 0 || !strings.Contains(string(said), "failed"))
	for _, text := range texts {
		good = good && strings.Contains(string(said), text)
	}
	if !good {
		r.t.Fatalf("%q: %v, want code %d and %q:\n%s", r.cmd.Args[1:], r.cmd.ProcessState, code, texts, said)
	}
	return r
}

func TestEndToEndMiruloadLeavesTheDataAsItWas(t *testing.T) {
	c, ca, _ := protectedConsole(t)
	c.save("shop", "namespace create shop --with-user")
	c.run("role add app", "role grant app read,write app[1]/")
	c.save("ann", "user add ann --role app --generate-password")
	const asAdmin, asShop, asAnn = " --password-file @admin", " --token-file @shop", " --user ann --password-file @ann"
	c.expect("kv put 0000000000000000 shop's"+asShop, 0, "")
	c.expect("kv put app[1]/0000000000000000 ann's"+asAnn, 0, "")
	c.run("kv put 0000000000000000 root's", "kv put miruload other", "kv put zebra last")
	data := func() string { return c.ctl("kv", "scan", "--limit=0", "--output=json") } // with versions, of all namespaces
	before := data()
	unchanged := func(after string) {
		t.Helper()
		if got := data(); got != before {
			t.Fatalf("after %s the cluster holds\n%.2000s\ninstead of\n%s", after, got, before)
		}
	}
	holds := func(fullPrefix string) {
		t.Helper()
		c.expect("kv scan --limit=1 --keys-only --prefix="+fullPrefix, 0, fullPrefix)
	}

	endpoints := map[string]string{"miruvor": c.router.addr, "miruvor-unary": c.router.addr, "miruvor-redis": c.router.redis, "miruvor-http": c.router.http}
	for target, addr := range endpoints {
		to := fmt.Sprintf(" --target %s --endpoints %s --tls-ca %s --timeout 1m", target, addr, ca)
		run := "run" + to + " --keys 1100 --callers 8 --warmup 0s --verify --mix read=1,update=1,insert=1"
		if target != "miruvor-redis" {
			run += ",scan=1"
		}
		if target == "miruvor" {
			run += ",range=1"
		}

		// One run ends while two others go on. They would notice the loss of their keys.
		root, shop := c.startMiruload(run+" --duration 1h"+asAdmin), c.startMiruload(run+" --duration 1h"+asShop)
		root.await("filled with")
		shop.await("filled with")
		holds("{__ns:shop__}0:" + shop.prefix())
		c.startMiruload(run+" --duration 100ms"+asAdmin).ends(0, " 0 wrong", "deleted")
		root.signal(syscall.SIGINT).ends(130, " 0 wrong", "deleted")
		shop.signal(syscall.SIGTERM).signal(syscall.SIGTERM).ends(130, " 0 wrong", "deleted") // twice, as the program "timeout" does
		unchanged(target + " in the root and with a token")

		filling := c.startMiruload(run + " --keys 100000000 --prefix app[1]/" + asAnn)
		holds(filling.prefix())
		filling.signal(syscall.SIGINT).ends(130, "deleted")
		c.startMiruload(run+asAnn).ends(1, "--prefix")
		unchanged(target + " under a prefix")

		inShop := " --namespace shop" + asAdmin
		if target == "miruvor-redis" {
			c.startMiruload(run+inShop).ends(1, "the credentials select the namespace")
			inShop = " --namespace shop" + asShop
		}
		kept := c.startMiruload(run + " --duration 100ms --keep" + inShop).ends(0)
		c.startMiruload(run+" --duration 100ms --reuse "+kept.prefix()+inShop).ends(0, " 0 wrong")
		holds("{__ns:shop__}0:" + kept.prefix())
		c.startMiruload(strings.TrimPrefix(kept.await("miruload clean .*"), "miruload ")).ends(0, "deleted")
		unchanged(target + " with --keep")
	}

	to := fmt.Sprintf(" --endpoints %s --tls-ca %s%s ", c.router.addr, ca, asShop)
	killed := c.startMiruload("run --keys 100 --duration 1h" + to)
	killed.await("filled with")
	killed.signal(syscall.SIGKILL).ends(-1)
	c.startMiruload("clean"+to+killed.prefix()).ends(0, "deleted 100 keys")
	unchanged("a kill")
}
