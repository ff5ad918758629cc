package e2e

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestEndToEndBlockedClientsOutlastANewLeaderAndASplit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 1)
	producer, observer := redistest.Dial(t, c.startSecondRedisRouter().redis), redistest.Dial(t, c.router.redis)
	observer.Do("xgroup", "create", "events", "g", "$", "mkstream")
	var blocked []*redistest.Conn
	for _, command := range []string{
		"blpop urgent jobs 0", "blmove mail active left left 0", "xread block 0 streams events $", "xreadgroup group g ann block 0 streams events >",
	} {
		conn := redistest.Dial(t, c.router.redis)
		conn.Send(redistest.Encode(strings.Fields(command)...))
		blocked = append(blocked, conn)
	}
	waittest.Until(t, "all clients are blocked", func() bool { return strings.Contains(observer.Do("info", "clients"), "blocked_clients:4\r") })

	c.rotateLeaders(1)
	c.splitAll()
	c.rotateLeaders(2)

	for _, command := range []string{"rpush jobs hello", "rpush mail hello", "xadd events * text hello"} {
		if got := producer.Do(strings.Fields(command)...); got[0] == '-' {
			t.Fatalf("%s: %q", command, got)
		}
	}
	for i, conn := range blocked {
		if got := conn.Answer(); !strings.HasSuffix(got, "\r\nhello\r\n") {
			t.Errorf("client %d: %q", i, got)
		}
	}
}
