package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// embed makes a planned store run a planned router, which must then not be started.
func (p *process) embed(router *process, flags ...string) {
	if err := launch.Embed(&p.spec.Args, p.dataDir+"-router.yaml", slices.Concat(router.spec.Args, flags)); err != nil {
		p.t.Fatal(err)
	}
}

func TestEndToEndAStoreRunsARouter(t *testing.T) {
	authority := tlstest.NewAuthority(t)
	c, _ := planProtected(t, authority)
	store, own := c.stores[0], authority.Node(t)
	store.embed(c.router, "--tls-cert="+own.Cert, "--tls-key="+own.Key)
	c.pd.spec.Args = append(c.pd.spec.Args, "--reads-lease")

	store.start()
	store.awaitUnready("placement driver")
	c.router.awaitUnready("placement driver")
	c.pd.start()
	c.awaitHealthy()
	c.router.checkStatusPages()

	c.run("kv put k v")
	c.save("ann", "user add ann --generate-password")
	c.expect("kv get k --user ann --password-file @ann", 3, "ann")
	for target, addr := range map[string]string{"miruvor": c.router.addr, "redis": c.router.redis, "miruvor-http": c.router.http} {
		line := fmt.Sprintf("run --target %s --endpoints %s --tls-ca %s --password-file @admin --keys 100 --callers 4 --warmup 0s --duration 100ms --verify",
			target, addr, own.CA)
		if out, err := exec.Command(built(t, "miruload"), c.words(line)...).CombinedOutput(); err != nil {
			t.Errorf("miruload %s: %v\n%s", line, err, out)
		}
	}
	eventually(t, time.Minute, "a read without a socket", func() error {
		c.run("kv get k")
		if c.router.metric(t, "miruvor_router_local_reads_total", "") == 0 {
			return errors.New("the router has counted none")
		}
		return nil
	})

	store.kill()
	store.start()
	c.expect("kv get k", 0, "v\n")

	_ = store.child.Signal(syscall.SIGTERM)
	store.awaitExit("exit status 0")
	_, afterRouter, _ := strings.Cut(store.logText(), "msg=stopped daemon=router")
	if !strings.Contains(afterRouter, "msg=stopping") {
		t.Error("the store did not wait for the router to stop")
	}
}

func (p *process) awaitExit(want string) {
	p.t.Helper()
	eventuallyReady(p.t, time.Minute, p.spec.Name+" to end", func() error {
		if how, _ := p.child.Ended(); how != want {
			return fmt.Errorf("its status is %q, not %q", how, want)
		}
		return nil
	})
}

// A separate router serves beside the combined process, and throughout its replacement.
func TestEndToEndAStoreWithARouterIsReplaced(t *testing.T) {
	skipIfShort(t)
	c := planCluster(t, 3, 2)
	store, embedded := c.stores[0], newRouter(t, t.TempDir(), "")
	store.embed(embedded, "--leave-delay=1h") // a store that has failed does not wait for it
	c.begin()
	kv := c.open()
	defer kv.Close()
	defer c.keepIncrementing(kv, "counter")()
	c.ctl("kv", "put", "k", "v")

	store.kill()
	store.makeUnusable()
	c.awaitReplacement(store)
	if got := redistest.Dial(t, embedded.redis).Do("get", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("the router of the new store answers %q", got)
	}
}
