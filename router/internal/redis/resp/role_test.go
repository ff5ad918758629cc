package resp_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// twoRouters serves the router a, and says whether a or b is the master.
type twoRouters struct {
	replaced              atomic.Bool
	changes               chan struct{}
	redisPort, masterPort string
}

func (r *twoRouters) Master(string) (addr string, own bool) {
	if r.replaced.Load() {
		return "b:6", false
	}
	return "a:6", true
}

func (r *twoRouters) MasterPorts() []string { return []string{"a:6", "b:6"} }

func (r *twoRouters) Changes() <-chan struct{} { return r.changes }

func serveMasterPort(t *testing.T, change func(*resp.Config)) *twoRouters {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, addr := resptest.Serve(t, resptest.NewStore(), change)
	r := &twoRouters{changes: make(chan struct{}), redisPort: addr, masterPort: l.Addr().String()}
	s.FollowMasters(r, "a:6")
	ended := make(chan error)
	go func() { ended <- s.ServeAsMaster(context.Background(), l) }()
	t.Cleanup(func() {
		if err := errors.Join(l.Close(), <-ended); err != nil {
			t.Error(err)
		}
	})
	return r
}

func TestTheMasterPortClosesConnectionsThatRelyOnAnOutdatedRole(t *testing.T) {
	r := serveMasterPort(t, nil)
	dial := func(addr, commands, want string) *redistest.Conn {
		t.Helper()
		c := redistest.Dial(t, addr)
		resptest.Exchange(t, c, commands, want)
		return c
	}
	expectClosed := func(c *redistest.Conn) {
		t.Helper()
		if reply, err := c.Read(); !errors.Is(err, io.EOF) {
			t.Errorf("got %q and %v, want the end of the connection", reply, err)
		}
	}
	const master, replica = "*3 master :0 *0", "*5 slave b :6 connected :0"
	idle, busy := dial(r.masterPort, "role", master), dial(r.masterPort, "set k 1", "+OK")
	direct := dial(r.redisPort, "role", master)

	r.replaced.Store(true)
	resptest.Exchange(t, busy, "set k 2", "-READONLY")
	expectClosed(busy)
	r.changes <- struct{}{}
	expectClosed(idle)
	resptest.Exchange(t, direct, "role; get k", master+" 1")

	informed, early := dial(r.masterPort, "role", replica), dial(r.masterPort, "set k 3", "+OK")
	r.replaced.Store(false)
	r.changes <- struct{}{}
	expectClosed(informed)
	resptest.Exchange(t, early, "role", master)
}
