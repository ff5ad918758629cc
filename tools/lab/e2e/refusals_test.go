package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestEndToEndAnApplicationThatIsStuckAtALimitIsVisible(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 3, 2), t.TempDir()}
	router := c.startRouterInNamespace("shop")
	for range 3 {
		expectRedis(t, redis.Options{Addr: router.redis}, "eval return(redis.pcall('rpush','q',string.rep('j',4200000)).err) 0", "a value has")
	}
	const issue = "in namespace shop, rpush in a script was refused 3 times at the limit on the size of a value"
	c.expect("cluster health", 0, "healthy, but commands are refused\n! "+issue)
	t.Log(c.ctl("cluster", "health"))
	c.expect("cluster health -o json", 0, `"health": "healthy"`)
	c.expect("cluster status", 0, issue)
	c.expect("store ok-to-stop 1", 0, "")
	eventually(t, time.Minute, "the router to be ready", router.ready)
	router.awaitLogText(`namespace=shop command="rpush in a script" limit=value`)
	const series = `miruvor_router_redis_recent_limit_refusals{command="rpush in a script",keyspace="shop",limit="value"} 3`
	if page, err := get("http://" + router.metrics + "/metrics"); err != nil || !strings.Contains(page.body, series) {
		t.Errorf("the metrics lack %s: %v", series, err)
	}
	eventually(t, time.Minute, "the console", func() error {
		_, state := c.curl("/console/api/cluster", "-H", "X-Miruvor-Console: 1")
		return lacksText(state, `"issues":[{"what":"`+issue)
	})
	router.stop()
	c.expect("cluster health", 0, "healthy\nnothing to do")
}

func TestEndToEndTheRunbookForRefusedCommandsWorksWithTLSAndUsers(t *testing.T) {
	c, ca, _ := protectedConsole(t)
	c.run("namespace create shop")
	password := strings.TrimSpace(c.save("shop", "user add shop --namespace shop --role readwrite --generate-password"))
	send := func(command, want string) {
		eventually(t, time.Minute, command, func() error {
			cli := exec.CommandContext(t.Context(), "redis-cli", "-u", "rediss://"+c.router.redis, "--cacert", ca, "--user", "shop", "--pass", password)
			cli.Stdin = strings.NewReader(command + "\n")
			out, _ := cli.CombinedOutput()
			return lacksText(string(out), want)
		})
	}
	send(`eval "redis.call('hset', KEYS[1], 'job', string.rep('j', 1e6)) return 'stored'" 1 "due\x1b[2J"`, "stored")
	for range 3 {
		send(`hrandfield "due\x1b[2J" -100 withvalues`, "the reply would have more than")
	}
	c.expect("cluster health", 0, "in namespace shop, hrandfield was refused 3 times at the limit on the size of a reply")
	c.expect("cluster health", 0, "`miructl kv biggest` lists the largest keys")
	c.router.awaitLogText("namespace=shop command=hrandfield limit=reply")
	c.expect("kv biggest", 0, `due\x1b[2J`)
	c.expect("kv biggest --namespace shop --user shop --password-file @shop", 0, `due\x1b[2J`)
	t.Log(c.ctl("cluster", "health"), c.ctl("kv", "biggest"))
	send(`hrandfield "due\x1b[2J" -1 withvalues`, "job\njjj")
}

func TestEndToEndAnRDBFileIsImportedAndItsBiggestKeysAreListed(t *testing.T) {
	c, _, _ := protectedConsole(t)
	source := redistest.Dial(t, redistest.Redis(t, "--dir", c.dir))
	source.Do("eval", `for i = 1, 9000 do redis.call('rpush', 'delayed', string.rep('j', 1000)) end
		for i = 1, 20 do redis.call('hset', 'cart:'..i, 'a', string.rep('v', 5000), 'b', string.rep('v', i)) end
		redis.call('select', 3) redis.call('setrange', 'page\27[2J', 999999, 'x')`, "0")
	source.Do("save")
	file, err := os.ReadFile(c.dir + "/dump.rdb")
	if err != nil {
		t.Fatal(err)
	}
	os.WriteFile(c.dir+"/cut.rdb", file[:len(file)-1], 0o600)
	c.run("namespace create shop", "user add shop --namespace shop --role readonly --no-password")
	c.save("shop", "token create shop app")

	const importing = "import redis --namespace shop --redis-server /absent --rdb "
	c.expect(importing+"@cut.rdb", 1, "cut.rdb is truncated")
	// This file has a key of the unknown type 99, and no checksum.
	os.WriteFile(c.dir+"/newer.rdb", []byte("REDIS0099\xfe\x00\x63\x01k\x01v\xff\x00\x00\x00\x00\x00\x00\x00\x00"), 0o600)
	c.expect(importing+"@newer.rdb", 1, "name it with --redis-server: fork/exec /absent")
	if out := c.ctl(c.words(importing + "@dump.rdb --dry-run")...); !strings.Contains(out, "may meet a limit") || !strings.Contains(out, "delayed") {
		t.Errorf("the dry run says:\n%s", out)
	}
	c.expect("kv biggest", 0, "scanned 0 keys")
	c.expect(importing+"@dump.rdb", 0, "compared 22 keys: 0 differences")

	var got bulk.Biggest
	if err := json.Unmarshal([]byte(c.ctl("kv", "biggest", "--limit=3", "-o=json")), &got); err != nil || got.Count != 22 || len(got.Keys) != 3 {
		t.Fatalf("%+v, %v", got, err)
	}
	for i, want := range []bulk.SizedKey{
		{Namespace: "shop", Key: "delayed", Type: "list", Bytes: 9e6},
		{Namespace: "shop", Database: 3, Key: `page\x1b[2J`, Type: "string", Bytes: 1e6},
		{Namespace: "shop", Key: "cart:20", Type: "hash", Bytes: 5020},
	} {
		want.Bytes = min(max(got.Keys[i].Bytes, want.Bytes), want.Bytes*105/100)
		if got.Keys[i] != want {
			t.Errorf("got %+v, want %+v", got.Keys[i], want)
		}
	}
	t.Log(c.ctl("kv", "biggest", "--limit=3"))
	c.expect("kv biggest --token-file @shop", 0, "scanned 21 keys") // The token alone selects database 0.
	c.expect("kv biggest --token-file @shop --namespace shop --prefix cart:1", 0, "scanned 11 keys")
	c.expect("kv biggest --token-file @shop --database 3", 0, `page\x1b[2J`)
	c.expect("kv biggest --limit 0", 2, "give 1 to 1000")
}
