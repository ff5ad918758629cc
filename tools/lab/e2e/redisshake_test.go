package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// The steps and RedisShake's configuration are those of docs/operations/import-export.md. The source
// is the redis-server on PATH. MIRUVOR_MOVE_KEYS sets its size, MIRUVOR_MOVE_RATE the steps per second
// of its application, and MIRUVOR_MOVE_SCENE selects one move.
func TestEndToEndARunningRedisMovesThroughRedisShake(t *testing.T) {
	program, err := exec.LookPath(cmp.Or(os.Getenv("MIRUVOR_REDIS_SHAKE"), "redis-shake"))
	if err != nil {
		if os.Getenv("MIRUVOR_REDIS_SHAKE") != "" {
			t.Fatal(err)
		}
		t.Skip("redis-shake is not installed: put RedisShake 4 on PATH, or name it in MIRUVOR_REDIS_SHAKE")
	}
	authority := tlstest.NewAuthority(t)
	c, _ := planProtectedStores(t, authority, 3)
	for _, p := range c.all() {
		p.replaceFlag("--log-level", "info")
	}
	c.begin()

	for _, scene := range []struct {
		namespace, flags string
		disturb          func(*move)
	}{
		{"calm", "", (*move).expectEarlyRepairRefused},
		{"spread", "--spread", func(*move) {}},
		{"failures", "", func(m *move) {
			m.killLeader()
			m.killRouter()
		}},
	} {
		if only := os.Getenv("MIRUVOR_MOVE_SCENE"); only != "" && only != scene.namespace {
			continue
		}
		m := prepareMove(c, authority.CA(), scene.namespace, scene.flags)
		stopApplication := startApplication(t, m.source, numberInEnv(t, "MIRUVOR_MOVE_RATE", 100))
		m.startShake(program)
		scene.disturb(m)
		m.awaitCaughtUp()
		t.Logf("%s: caught up after %.1f s", m.namespace, time.Since(m.started).Seconds())
		m.compareWhileWritten()

		stopped := time.Now()
		stopApplication()
		m.awaitCaughtUp()
		m.stopShake()
		repaired := c.ctl(m.compareLine("--keys-file @" + m.namespace + ".keys --repair --yes")...)
		t.Logf("%s: the downtime was %.1f s; %s", m.namespace, time.Since(stopped).Seconds(), repaired)

		expectSameData(t, m.source, m.target)
		runApplicationOnce(t, m.target)
	}
}

func numberInEnv(t *testing.T, name string, otherwise int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)))
	if err != nil || n < 1 {
		t.Fatalf("%s must be a positive number", name)
	}
	return n
}

// move is the move of one Redis into one namespace.
type move struct {
	console
	namespace      string
	source, target redis.Options
	shakeToken     string
	shake          *process
	started        time.Time
}

func prepareMove(c console, ca, namespace, flags string) *move {
	m := &move{console: c, namespace: namespace, source: redis.Options{Addr: redistest.Redis(c.t)}}
	encryption, err := tlsconfig.Files{CA: ca}.ClientConfig()
	if err != nil {
		c.t.Fatal(err)
	}
	c.run("namespace create "+namespace+" "+flags, fmt.Sprintf("user add %s --namespace %[1]s --role readwrite --no-password", namespace))
	m.target = redis.Options{Addr: c.router.redis, TLSConfig: encryption, Password: c.save("token", "token create "+namespace+" app")}
	m.shakeToken = c.save("shake-token", "token create "+namespace+" shake")
	expectRedis(c.t, m.target, "ping", "PONG")
	expectRedis(c.t, m.source, "config set repl-diskless-sync-delay 0", "OK")
	fillApplicationData(c.t, m.source, numberInEnv(c.t, "MIRUVOR_MOVE_KEYS", 5000))
	return m
}

func (m *move) startShake(program string) {
	page, err := os.ReadFile("../../../docs/operations/import-export.md")
	if err != nil {
		m.t.Fatal(err)
	}
	dir := m.t.TempDir()
	config := strings.NewReplacer("REDIS:6379", m.source.Addr, "ROUTER:7401", m.target.Addr, "SHAKE-TOKEN", m.shakeToken, `"shake-data"`, strconv.Quote(dir)).
		Replace(string(regexp.MustCompile("(?s)```toml\n(.*?)```").FindSubmatch(page)[1]))
	if err := os.WriteFile(dir+"/shake.toml", []byte(config), 0o600); err != nil {
		m.t.Fatal(err)
	}
	m.shake = &process{t: m.t, spec: proc.Spec{Name: "RedisShake", Path: program, Args: []string{dir + "/shake.toml"}, Log: dir + "/output"}}
	m.started = time.Now()
	m.shake.start()
}

// awaitKey waits until the namespace has a key, and fails at once if RedisShake has ended.
func (m *move) awaitKey(key string) {
	m.t.Helper()
	options := m.target
	target := redis.NewClient(&options)
	defer target.Close()
	eventually(m.t, 10*time.Minute, "the copy of "+key, func() error {
		if how, ended := m.shake.child.Ended(); ended {
			m.t.Fatalf("RedisShake ended with %s", how)
		}
		if n, err := target.Exists(m.t.Context(), key).Result(); n == 0 {
			return cmp.Or(err, errors.New("it is absent"))
		}
		return nil
	})
}

// awaitCaughtUp sends two markers, because the first may be part of the snapshot and precede other keys.
func (m *move) awaitCaughtUp() {
	m.t.Helper()
	for range 2 {
		marker := fmt.Sprint("caught-up:", time.Now().UnixNano())
		expectRedis(m.t, m.source, "set "+marker+" 1 ex 3600", "OK")
		m.awaitKey(marker)
	}
}

// killLeader kills the namespace's leader during the first copy, which RedisShake must not notice.
func (m *move) killLeader() {
	named := shardLeader.FindStringSubmatch(m.ctl("shard", "key", "{__ns:"+m.namespace+"__}"))
	id, _ := strconv.Atoi(named[1])
	m.awaitKey(largeList)
	m.stores[id-1].kill()
	m.awaitCaughtUp()
	m.stores[id-1].start()
}

// killRouter makes RedisShake end. Its second run must not add to what the first has left.
func (m *move) killRouter() {
	m.router.kill()
	select {
	case <-m.shake.child.Done():
	case <-time.After(time.Minute):
		m.t.Fatal("RedisShake goes on without its router")
	}
	if how, _ := m.shake.child.Ended(); how == "exit status 0" {
		m.t.Errorf("RedisShake ended with %s", how)
	}
	m.router.start()
	m.awaitHealthy()
	m.expect("kv scan --limit 1 --keys-only", 0, "")
	expectRedis(m.t, m.target, "ping", "PONG")
	m.shake.start()
}

func (m *move) compareLine(flags string) []string {
	return m.words(fmt.Sprintf("import compare %s --namespace %s %s", m.source.Addr, m.namespace, flags))
}

func (m *move) compareWhileWritten() {
	begin := time.Now()
	got := miructl(m.t, "", m.router.addr, m.compareLine("--show 8 --differences-file @"+m.namespace+".keys")...)
	if got.code != 0 && got.code != 6 && got.code != 7 {
		m.t.Fatalf("%+v", got)
	}
	m.t.Logf("%s: after %.1f s, %s", m.namespace, time.Since(begin).Seconds(), got.out)
}

func (m *move) expectEarlyRepairRefused() {
	m.awaitCaughtUp()
	got := miructl(m.t, "", m.router.addr, m.compareLine("--repair --yes")...)
	if got.code != 6 || !strings.Contains(got.err, "nothing was repaired") {
		m.t.Fatalf("a repair while the application runs: %+v", got)
	}
}

func (m *move) stopShake() {
	if err := m.shake.child.Signal(syscall.SIGINT); err != nil {
		m.t.Fatal(err)
	}
	eventually(m.t, time.Minute, "RedisShake to end", func() error {
		if how, _ := m.shake.child.Ended(); how != "exit status 0" {
			return fmt.Errorf("its state is %q", how)
		}
		return nil
	})
	m.run("token revoke " + m.namespace + " shake")
}
