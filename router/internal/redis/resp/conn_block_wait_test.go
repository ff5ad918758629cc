package resp_test

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestAClientThatLeavesStopsWaitingAtOnce(t *testing.T) {
	s := newBlockScene(t, nil)
	for _, leave := range []func(*net.TCPConn){
		func(nc *net.TCPConn) { nc.Close() },
		func(nc *net.TCPConn) { nc.CloseWrite() },
		func(nc *net.TCPConn) { nc.SetLinger(0); nc.Close() },
	} {
		nc, err := net.Dial("tcp", s.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		io.WriteString(nc, resptest.Commands("blpop q 0; set behind 1"))
		s.settle(1)
		io.WriteString(nc, resptest.Commands("set behind 2")) // unread input does not hide the end
		leave(nc.(*net.TCPConn))
		s.until("the connection has ended", func() bool { return s.server.Clients() == 1 && s.store.countWaits() == 0 })
	}
	s.block("blpop q 0").Close()
	s.do("rpush q a", ":1") // sooner than the socket is watched
	s.until("the connection has ended", func() bool { return s.server.Clients() == 1 })
	s.do("llen q; get behind", ":1 $-1")
}

func TestAPopThatWaitsInTheRouterEndsWithItsClient(t *testing.T) {
	s := newBlockScene(t, nil)
	gone, next := s.block("blpop q 0"), s.block("blpop q 0")
	awaitHeld, _ := s.holdTry(false)
	s.do("rpush q a", ":1")
	awaitHeld()
	gone.Close()
	resptest.ExpectPushes(t, next, "*2 q a")
	if s.server.AbandonedPops() != 0 {
		t.Error("a pop counts as lost")
	}
}

func TestAJobDoesNotPopForAClientThatHasLeft(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("rpush q a", ":1")
	awaitHeld, release := s.holdTry(true)
	redistest.Dial(t, s.addr).Send(resptest.Commands("eval redis.call('rpush','q','b') 1 q"))
	awaitHeld()
	gone := redistest.Dial(t, s.addr)
	gone.Send(resptest.Commands("blmove q r left left 0"))
	s.until("the pop waits behind the script", func() bool { return s.server.Jobs() == 2 })
	gone.Close()
	s.until("the router has noticed", func() bool { return s.server.HungUp() == 1 })
	release()
	s.until("the connection has ended", func() bool { return s.server.Clients() == 2 })
	s.do("lrange q 0 -1", "*2 a b")
}

func TestAPopForAClientThatLeftMeanwhileIsCounted(t *testing.T) {
	s := newBlockScene(t, nil)
	gone := s.block("blpop q 0")
	awaitHeld, release := s.holdTry(true)
	s.do("rpush q a", ":1")
	awaitHeld()
	gone.Close()
	s.until("the router has noticed", func() bool { return s.server.HungUp() == 1 })
	release()
	s.until("the pop is counted", func() bool { return s.server.AbandonedPops() == 1 })
}

func TestATimeoutWaitsForThePopInFlight(t *testing.T) {
	s := newBlockScene(t, nil)
	s.do("rpush q a", ":1")
	awaitHeld, release := s.holdTry(true)
	c := redistest.Dial(t, s.addr)
	c.Send(resptest.Commands("blpop q 0.001"))
	awaitHeld()
	s.do("blpop other 0.01", "*-1") // so the first timeout has passed
	release()
	resptest.ExpectPushes(t, c, "*2 q a")
}

func TestAShutdownWaitsForThePopInFlightAndClosesTheOthers(t *testing.T) {
	s := newBlockScene(t, nil)
	served, idle := s.block("blpop q 0"), s.block("blpop other 0; ping")
	awaitHeld, release := s.holdTry(true)
	s.do("rpush q a", ":1")
	awaitHeld()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.server.Stop(context.Background())
	}()
	expectClosed(t, idle)
	release()
	resptest.ExpectPushes(t, served, "*2 q a")
	<-stopped
}

func TestClientCommandsSeeAndEndABlockedClient(t *testing.T) {
	s := newBlockScene(t, func(c *resp.Config) { c.OpenKill = true })
	c := s.block("client id; blpop q 0; blpop q 0; blpop q 0")
	id := strings.Trim(c.Answer(), ":\r\n")
	if got := s.other.Do("client", "list", "id", id); !strings.Contains(got, " flags=b ") || !strings.Contains(got, " cmd=blpop ") {
		t.Error(got)
	}
	if got := s.other.Do("info", "clients"); !strings.Contains(got, "\nblocked_clients:1\r") {
		t.Error(got)
	}
	s.do("client unblock x; client unblock 1 later; client unblock 99; client unblock "+clientID(s.other), "-ERR -ERR :0 :0")
	for _, step := range [][2]string{{"", "*-1"}, {" error", "-UNBLOCKED"}} {
		s.do("client unblock "+id+step[0], ":1")
		resptest.ExpectPushes(t, c, step[1])
		s.settle(1)
	}
	s.do("client kill id "+id+"; rpush q a", ":1 :1")
	expectClosed(t, c)
	s.settle(0)
	s.do("llen q", ":1")
}

func TestUnblockReportsFailureIfThePopInFlightSucceeds(t *testing.T) {
	s := newBlockScene(t, nil)
	c := s.block("client id; blpop q 0")
	id := strings.Trim(c.Answer(), ":\r\n")
	awaitHeld, release := s.holdTry(true)
	s.do("rpush q a", ":1")
	awaitHeld()
	s.other.Send(resptest.Commands("client unblock " + id))
	s.until("the router has the command", func() bool { return s.server.Unblocking() == 1 })
	release()
	resptest.ExpectPushes(t, s.other, ":0")
	resptest.ExpectPushes(t, c, "*2 q a")
}

// expiringListener accepts one socket, whose read deadline passes when the test says so. The watch for a hang-up needs
// a real socket, and so real time.
type expiringListener struct {
	net.Listener
	conn *expiringConn
}

func (l expiringListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.conn.TCPConn = nc.(*net.TCPConn)
	return l.conn, nil
}

type expiringConn struct {
	*net.TCPConn

	mu       sync.Mutex
	deadline time.Time
}

func (c *expiringConn) SetReadDeadline(at time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = at
	return c.TCPConn.SetReadDeadline(at)
}

// expire lets the read deadline pass, if there is one.
func (c *expiringConn) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.deadline.IsZero() {
		c.TCPConn.SetReadDeadline(time.Now())
	}
}

func TestNoTimeoutOfTheConnectionEndsABlockedClient(t *testing.T) {
	store, socket := resptest.NewStore(), &expiringConn{}
	s, addr := resptest.ServeOver(t, store, nil, func(l net.Listener) net.Listener { return expiringListener{l, socket} })
	c := redistest.Dial(t, addr)
	c.Send(resptest.Commands("ping") + "*3\r\n$5\r\nblpop\r\n") // the rest has a deadline
	resptest.ExpectPushes(t, c, "+PONG")
	c.Send("$1\r\nq\r\n$1\r\n0\r\n")
	waittest.Until(t, "the client is blocked", func() bool { return s.Blocked() == 1 })
	socket.expire()
	other := resptest.Dial(t, store, nil)
	resptest.Exchange(t, other, "blpop other 0.1; rpush q a", "*-1 :1") // meanwhile the watch has begun
	resptest.ExpectPushes(t, c, "*2 q a")
	resptest.Exchange(t, c, "ping", "+PONG")
}

func TestABlockedClientNeedsItsRightsThroughout(t *testing.T) {
	g := guard.Open()
	grant := func(prefixes ...string) {
		user := &pdpb.User{Name: access.DefaultUser, Anonymous: true}
		for _, prefix := range prefixes {
			user.Grants = append(user.Grants, &pdpb.Grant{Prefix: []byte(prefix), Read: true, Write: true})
		}
		g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{user}})
	}
	grant("a", "b")
	s := newBlockScene(t, func(c *resp.Config) { c.Guard = g })
	s.do("rpush a 1; blpop a secret 0; lpop a; client unblock 1", ":1 -NOPERM 1 -NOPERM")
	revoked, allowed := s.block("blpop a b 0"), s.block("blpop a 0")
	grant("a")
	resptest.ExpectPushes(t, revoked, "-NOPERM")
	s.do("rpush a 1", ":1")
	resptest.ExpectPushes(t, allowed, "*2 a 1")
}

func TestBlockedClientsGetAQuarterOfTheMemory(t *testing.T) {
	s := newBlockScene(t, func(c *resp.Config) { c.MaxHeldBytes = resp.MaxCommandBytes })
	command := "blpop " + strings.Repeat("q ", 1500) + "0"
	c := s.block(command)
	s.do(command+"; rpush q a; ping", "-TRYAGAIN :1 +PONG")
	resptest.ExpectPushes(t, c, "*2 q a")
	s.until("all is released", func() bool { return s.server.Held() == 0 && s.store.countWaits() == 0 })
}

func TestABlockedClientGetsItsPushes(t *testing.T) {
	s := newBlockScene(t, nil)
	c := s.block("hello 3; subscribe news; blpop q 0")
	c.Answer()
	resptest.ExpectPushes(t, c, ">3 subscribe news :1")
	s.do("publish news hello", ":1")
	resptest.ExpectPushes(t, c, ">3 message news hello")
	s.do("rpush q a", ":1")
	resptest.ExpectPushes(t, c, "*2 q a")
}

func TestAClientThatDoesNotReadHoldsUpNoOther(t *testing.T) {
	s := newBlockScene(t, nil)
	deaf, next := s.block("hello 3; subscribe news; blpop q 0"), s.block("blpop q 0")
	for range 3 {
		s.other.Do("publish", "news", strings.Repeat("m", 3<<20))
	}
	s.until("the socket is full", func() bool { return s.server.BytesOut() > 1<<20 })
	s.do("rpush q a b", ":2")
	if got := resptest.Brief(next.Answer()); got != "*2 q a" && got != "*2 q b" {
		t.Error(got)
	}
	deaf.Close()
}
