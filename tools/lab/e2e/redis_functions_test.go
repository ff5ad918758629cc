package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestEndToEndFunctionsMoveWithTheirNamespace(t *testing.T) {
	c := console{startCluster(t, 1, 4), t.TempDir()}
	second := newRouter(t, t.TempDir(), c.pd.addr)
	second.start()
	connect := func(router *process, token string) *redistest.Conn {
		probe := redis.NewClient(&redis.Options{Addr: router.redis, Password: token})
		defer probe.Close()
		eventuallyReady(t, time.Minute, "the router to serve the namespace", func() error { return probe.DBSize(t.Context()).Err() })
		conn := redistest.Dial(t, router.redis)
		expectText(t, conn.Do("auth", token), "OK")
		return conn
	}
	tokenOf := func(namespace string) string {
		c.run(fmt.Sprintf("user add %s --namespace %[1]s --role readwrite --no-password", namespace))
		return c.save(namespace+"-token", "token create "+namespace+" app")
	}
	say := func(conn *redistest.Conn, line, want string) {
		t.Helper()
		expectText(t, conn.Do(strings.Fields(line)...), want)
	}
	c.run("namespace create shop")
	token := tokenOf("shop")
	writer, caller := connect(c.router, token), connect(second, token)
	replace := func(version int) {
		t.Helper()
		source := fmt.Sprintf("#!lua name=shop\nredis.register_function('hit', function(keys) return 'v%d:' .. redis.call('incr', keys[1]) end)", version)
		expectText(t, writer.Do("function", "load", "replace", source), "\r\nshop\r\n")
		say(caller, "fcall hit 1 n", fmt.Sprintf("v%d:%[1]d\r", version))
	}
	for version := 1; version <= 50; version++ {
		replace(version)
	}
	say(redistest.Dial(t, second.redis), "function list", "*0")

	c.run("backup create @early")
	replace(51)
	c.run("namespace spread shop --yes")
	say(caller, "fcall hit 1 other", "v51:1")
	replace(52)
	say(writer, "flushall", "OK")
	say(writer, "dbsize", ":0")
	say(caller, "fcall hit 1 n", "v52:1")

	c.run("backup restore @early --namespace shop --to-namespace copy")
	copied := connect(second, tokenOf("copy"))
	say(copied, "fcall hit 1 n", "v50:51")
	say(copied, "flushall", "OK")
	say(copied, "fcall hit 1 n", "v50:1")

	c.run("backup restore @early --namespace shop --replace --yes")
	say(connect(second, token), "fcall hit 1 n", "v50:51")

	c.run("namespace rm copy --yes", "namespace create copy")
	if all := c.ctl("kv", "scan", "--keys-only"); strings.Count(all, "__functions__") != 1 {
		t.Errorf("want only the libraries of shop: %s", all)
	}
}
