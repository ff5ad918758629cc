package playground_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// demo is a playground with a Redis connection to its sample namespace.
type demo struct {
	*running
	token, tokenFile string
	redis            *redistest.Conn
}

func startDemo(t *testing.T) *demo {
	dir := t.TempDir()
	t.Cleanup(func() { removeRaftLogs(dir) })
	p := startPlayground(t, "--data-dir", dir, "--port-base", freeBase(t), "--stores", "1", "--shards", "2")
	p.waitSays(t, "demo.token")
	d := &demo{running: p, tokenFile: filepath.Join(dir, "demo.token"), redis: redistest.Dial(t, p.ready.Routers[0].Redis)}
	d.token, _ = access.ReadSecretFile(d.tokenFile)
	expectText(t, d.redis.Do("auth", d.token), "+OK")
	return d
}

// try runs miructl with the token, and returns its output and errors.
func (d *demo) try(line string) string {
	cmd := d.ctl(append(strings.Fields(line), "--token-file", d.tokenFile)...)
	out, _ := cmd.Output()
	return fmt.Sprintf("%s%s", out, cmd.Stderr)
}

func (d *demo) put(t *testing.T, target string) (status string) {
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+d.ready.Routers[0].HTTP+"/v1/kv/"+target, strings.NewReader("by-http"))
	request.Header.Set("Authorization", "Bearer "+d.token)
	response, err := new(http.Client).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.Status
}

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		t.Errorf("no %q in\n%s", want, got)
	}
}

func TestEndToEndTheDemoTokenStaysInItsNamespace(t *testing.T) {
	d := startDemo(t)
	d.put(t, "__db:1__:hello")
	expectText(t, d.redis.Do("getdel", "__db:1__:hello"), "by-http")
	d.put(t, "a")
	expectText(t, d.redis.Do("get", "a"), "by-http")
	for line, want := range map[string]string{
		"kv get a":                  "by-http",
		"kv scan":                   "a by-http",
		"kv get a --namespace demo": "by-http",
		"namespace show demo":       "1 key",
		"user ls":                   "cannot administer the cluster",
	} {
		expectText(t, d.try(line), want)
	}
	d.run(t, "namespace", "rm", "demo", "--yes")
	expectText(t, d.put(t, "hello"), "401")
	redis := redistest.Dial(t, d.ready.Routers[0].Redis)
	expectText(t, redis.Do("auth", d.token), "-WRONGPASS")
	expectText(t, redis.Do("set", "hello", "mine"), "-NOAUTH")
	expectText(t, d.run(t, "kv", "get", "hello"), "world")
}

func TestEndToEndAProtectedPlaygroundOffersNamespacesWithUsers(t *testing.T) {
	dir := t.TempDir()
	t.Cleanup(func() { removeRaftLogs(dir) })
	password := filepath.Join(dir, "password")
	os.WriteFile(password, []byte("secret"), 0o600)
	flags := []string{"--data-dir", dir, "--port-base", freeBase(t), "--stores=1", "--shards=2", "--admin-password-file", password}
	p := startPlayground(t, flags...)
	asAdmin := func(line string) string {
		out, _ := p.ctl(append(strings.Fields(line), "--password-file", password, "--timeout=1m")...).Output()
		return strings.TrimSpace(string(out))
	}
	p.waitSays(t, "redis://demo:TOKEN@"+p.ready.Routers[0].Redis)
	demoToken, _ := access.ReadSecretFile(filepath.Join(dir, "demo.token"))
	appToken := asAdmin("namespace create app --with-user")
	if again := asAdmin("namespace create app --with-user") + asAdmin("namespace create admin --with-user"); again != "" {
		t.Errorf("a name that is taken gets the token %s", again)
	}
	for _, login := range []struct{ user, secret, want string }{
		{"demo", demoToken, "namespace:demo pipelines:ordered"},
		{"app", appToken, "namespace:app pipelines:ordered"},
		{"admin", "secret", "namespace: pipelines:ordered"},
	} {
		redis := redistest.Dial(t, p.ready.Routers[0].Redis)
		expectText(t, redis.Do("auth", login.user, login.secret)+redis.Do("incr", "n"), "+OK :1")
		expectText(t, redis.Do("info", "miruvor"), login.want)
	}

	asAdmin("namespace rm demo --yes")
	p.interrupt(t)
	p = startPlayground(t, flags...)
	if users := asAdmin("user ls"); !strings.Contains(users, "app") || strings.Contains(users, "demo") {
		t.Errorf("the users after a restart:\n%s", users)
	}
}

func TestEndToEndASlowScriptItsTokenAndALargeKeyAreFound(t *testing.T) {
	d := startDemo(t)
	d.redis.Do(slices.Concat([]string{"rpush", "l"}, slices.Repeat([]string{"x"}, 400), slices.Repeat([]string{strings.Repeat("x", 32_000)}, 100))...)
	expectText(t, d.redis.Do("memory", "usage", "l")+d.redis.Do("memory", "usage", "l", "samples", "0"), ":3201401 :3201401")
	d.redis.Do("eval", "local began = os.clock() repeat until os.clock() > began + 1", "1", "k")
	expectText(t, d.run(t, "top"), "eval {__ns:demo__}0:k demo (token playground)")
	expectText(t, d.run(t, "client", "ls"), "demo (token playground)")
}

func TestEndToEndNoScriptFollowsOneInDoubt(t *testing.T) {
	if testing.Short() {
		t.Skip("too long for -short: make e2e runs it")
	}
	d := startDemo(t)
	sha := strings.Fields(d.redis.Do("script", "load", "return redis.call('incr', KEYS[1])"))[1]
	for range 20 { // until the router commits without reading first
		d.redis.Do("evalsha", sha, "1", "n")
	}
	store := d.ready.Stores[0].PID
	syscall.Kill(store, syscall.SIGSTOP)
	defer syscall.Kill(store, syscall.SIGCONT)
	waittest.Until(t, "the store has stopped", func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", store))
		return strings.Contains(string(stat), ") T ")
	})
	d.redis.Send(strings.Repeat(redistest.Encode("evalsha", sha, "1", "n"), 600))
	expectText(t, d.redis.Answer(), "-UNKNOWN")
	syscall.Kill(store, syscall.SIGCONT)
	for reply, err := d.redis.Read(); err == nil; reply, err = d.redis.Read() {
		if reply[0] != '-' {
			t.Fatalf("a later script replies %q", reply)
		}
	}
}
