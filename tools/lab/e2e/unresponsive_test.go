package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// A process is paused while its kernel still accepts connections and data. Requests in flight
// and new ones must succeed elsewhere before it resumes.
func TestEndToEndRequestsAvoidAnUnresponsiveProcess(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 16)
	second := c.secondRouter()
	kv, err := client.Open(t.Context(), c.router.addr+","+second.addr, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	const total = 40_000
	count := beginCount(kv, total)
	for i, choose := range []func() *process{
		func() *process { return c.stores[c.leadsMost().ID-1] },
		func() *process { return second },
		func() *process { return c.stores[c.leadsMost().ID-1] },
	} {
		count.await(t, int64(2*i+1)*total/7)
		paused := choose()
		signal(paused, syscall.SIGSTOP)
		began := time.Now()
		count.await(t, int64(2*i+2)*total/7)
		t.Logf("%d increments while %s was paused, in %v", total/7, paused.spec.Name, time.Since(began).Round(time.Millisecond))
		signal(paused, syscall.SIGCONT)
		eventually(t, 30*time.Second, paused.spec.Name+" to be ready", paused.ready)
	}
	count.calling.Wait()
	count.check(t, kv)
}

func signal(p *process, s syscall.Signal) {
	p.t.Helper()
	if err := p.child.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}
