package e2e

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestEndToEndMessagesCrossRouters(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 4)
	second, publisher := c.secondRouter(), redistest.Dial(t, c.router.redis)
	var subscriber *redistest.Conn
	awaitCount := func() {
		eventually(t, time.Minute, "the subscriber to be counted", func() error {
			if got := publisher.Do("pubsub", "numsub", "c"); got != "*2\r\n$1\r\nc\r\n:1\r\n" {
				return fmt.Errorf("%q", got)
			}
			return nil
		})
	}
	subscribe := func() {
		subscriber = redistest.Dial(t, second.redis)
		subscriber.Do("subscribe", "c")
		awaitCount()
	}
	expect := func(payload string) {
		t.Helper()
		if got := subscriber.Answer(); got != redistest.Encode("message", "c", payload) {
			t.Fatalf("safety violation: received %q, want %q", got, payload)
		}
	}
	publishToNone := func(payload string) {
		began := time.Now()
		if got := publisher.Do("publish", "c", payload); got != ":0\r\n" {
			t.Errorf("%s: %q", payload, got)
		}
		t.Logf("%s: PUBLISH took %v", payload, time.Since(began))
	}

	subscribe()
	writer, reader := redistest.Dial(t, c.router.redis), redistest.Dial(t, second.redis)
	for i := range 90 {
		writer.Send(fmt.Sprintf([]string{
			"set %[1]d x\npublish c %[1]d\n", "multi\npublish c %[1]d\nset %[1]d x\nexec\n",
			"eval \"redis.call('publish','c',KEYS[1]) redis.call('set',KEYS[1],'x')\" 1 %[1]d\n",
		}[i%3], i))
	}
	for i := range 90 {
		if expect(fmt.Sprint(i)); reader.Do("exists", fmt.Sprint(i)) != ":1\r\n" {
			t.Fatalf("safety violation: message %d came before its write", i)
		}
	}

	signal(second, syscall.SIGSTOP)
	eventually(t, time.Minute, "the paused router to count as lagging", func() error {
		publisher.Do("publish", "other", "x")
		if n := c.router.metric(t, "miruvor_router_pubsub_peers", ""); n != 0 {
			return fmt.Errorf("%v peers", n)
		}
		return nil
	})
	publishToNone("paused router")
	signal(second, syscall.SIGCONT)
	expect("paused router")
	awaitCount()

	signal(second, syscall.SIGSTOP)
	eventually(t, time.Minute, "a message for the paused router to be dropped", func() error {
		publisher.Do("publish", "c", strings.Repeat("x", 4<<20))
		if c.router.metric(t, "miruvor_router_pubsub_dropped_total", "") == 0 {
			return errors.New("none is dropped")
		}
		return nil
	})
	signal(second, syscall.SIGCONT)
	eventually(t, time.Minute, "the subscriber that has missed it to be disconnected", func() error {
		if second.metric(t, "miruvor_router_pubsub_interrupted_subscribers_total", "") != 1 || second.metric(t, "miruvor_router_pubsub_subscribers", "") != 0 {
			return errors.New("it is connected")
		}
		return nil
	})

	second.kill()
	publishToNone("dead router")
	second.spec.Args = append(second.spec.Args, "--advertise-addr="+c.router.addr, "--advertise-peer-addr="+second.addr)
	second.start()
	eventually(t, time.Minute, "the restarted router", second.ready)
	subscribe()

	killAll(c.pd, c.stores[0])
	publisher.Do("publish", "c", "routers alone")
	expect("routers alone")
	second.stop()
}
