package e2e

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

func TestEndToEndANamespaceIsSpreadAndItsClientsGoOn(t *testing.T) {
	skipIfShort(t)
	c := console{startCluster(t, 3, 4), t.TempDir()}
	c.run("namespace create shop", "user add shop --namespace shop --role readwrite --no-password")
	token := c.save("token", "token create shop app")
	say := func(conn *redistest.Conn, line, want string) {
		t.Helper()
		expectText(t, conn.Do(strings.Fields(line)...), want)
	}
	connect := func() *redistest.Conn {
		conn := redistest.Dial(t, c.router.redis)
		say(conn, "auth "+token, "OK")
		return conn
	}
	app, blocked, subscriber, queued, watching := connect(), connect(), connect(), connect(), connect()
	list := []string{"rpush", "list"}
	for i := range 20_000 {
		list = append(list, strings.Repeat("x", 100)+strconv.Itoa(i))
	}
	expectText(t, app.Do(list...), ":20000")
	say(app, "expireat list 4000000000", ":1")
	say(app, "hset hash f v", ":1")
	say(app, "set gone 1", "OK")
	kv, err := client.Open(t.Context(), c.router.addr, client.Options{Namespace: "shop", Database: 3, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	c.run("kv put {__ns:shop__}0:full 1")
	c.expect("namespace spread shop --dry-run", 0, "user default at 127.0.0.1 (grpc)")

	blocked.Send(redistest.Encode("blpop", "jobs", "0"))
	say(subscriber, "subscribe news", "news")
	say(watching, "watch hash", "OK")
	for _, conn := range []*redistest.Conn{queued, watching} {
		say(conn, "multi", "OK")
		say(conn, "incr full", "QUEUED")
	}

	// A run dies while the clients wait. The copy that it leaves must not bring a key back.
	stopWriting := c.keepIncrementing(kv, "count")
	c.killAtFirstLine("closed:", "namespace", "spread", "shop", "--yes", "--verbose")
	say(app, "del gone", ":1")
	c.run("backup create @during", "backup restore @during --namespace shop --to-namespace restored")
	c.expect("namespace show restored", 0, "4 keys")

	t.Log(c.ctl("namespace", "spread", "shop", "--yes"))
	stopWriting()
	say(queued, "exec", ":2")
	say(watching, "exec", "*-1")
	say(app, "rpush jobs first", ":1")
	expectText(t, blocked.Answer(), "first")
	if reply, err := subscriber.Read(); !errors.Is(err, io.EOF) {
		t.Errorf("the subscriber must connect again, and got %q, %v", reply, err)
	}
	say(app, "lindex list -1", "x19999")
	say(app, "expiretime list", ":4000000000")
	say(app, "hget hash f", "v")
	say(app, "dbsize", ":3")
	c.expect("namespace show shop", 0, "pipelines   ordered")
	c.expect("kv get __ns:shop__:0:full", 0, "2")
	if all := c.ctl("kv", "scan", "--keys-only"); strings.Contains(all, "{__ns:shop__}") {
		t.Errorf("old keys are left: %s", all)
	}

	c.run("namespace rm shop --yes", "namespace create shop", "kv put k again --namespace shop")
	c.awaitHealthy()
}
