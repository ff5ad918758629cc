package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// replacedShop is the namespace shop of a region, as a worker sees it with its token.
type replacedShop struct {
	*region
	worker *followedCluster
	token  string
}

func startReplacedShop(t *testing.T, authority tlstest.Authority) replacedShop {
	r := startRegion(t, authority)
	r.run("namespace create shop", "namespace create blog", "user add worker --role readwrite --no-password", "quota set --namespace shop --keys 5000")
	s := r.shopWith(r.save("jobs", "token create worker jobs --namespace shop"))
	s.expectReply("dbsize", "0 <nil>")
	s.worker.write(0, 2000)
	// This list spans several records of a backup.
	if err := s.worker.redis.RPush(t.Context(), "queue", slices.Repeat([]any{strings.Repeat("j", 10_000)}, 250)...).Err(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (r *region) shopWith(token string) replacedShop {
	s := replacedShop{region: r, token: token}
	s.worker = &followedCluster{console: r.console, redis: redis.NewClient(new(s.options()))}
	r.t.Cleanup(func() { s.worker.redis.Close() })
	return s
}

func (s replacedShop) options() redis.Options {
	return redis.Options{Addr: s.router.redis, Password: s.token, TLSConfig: s.redis.Options().TLSConfig, ReadTimeout: time.Minute, MaxRetries: -1}
}

func (s replacedShop) expectReply(line, text string) {
	s.t.Helper()
	expectRedis(s.t, s.options(), line, text)
}

var versionField = regexp.MustCompile(`"version": ?"?(\d+)`)

func (s replacedShop) versions(namespace string) (all []uint64) {
	s.expect("kv get key/199 --namespace "+namespace, 0, "")
	for _, match := range versionField.FindAllStringSubmatch(s.ctl("kv", "scan", "-o", "json", "--prefix", "key/", "--namespace", namespace), -1) {
		version, _ := strconv.ParseUint(match[1], 10, 64)
		all = append(all, version)
	}
	return all
}

// restore expects the keys of the namespace to get versions above all that shop had.
func (s replacedShop) restore(namespace, flags string) (output string) {
	s.t.Helper()
	before := slices.Max(s.versions("shop"))
	output = s.ctl(s.words("backup restore --namespace shop --yes " + flags)...)
	if after := slices.Min(s.versions(namespace)); after <= before {
		s.t.Errorf("with %s, version %d was followed by %d", flags, before, after)
	}
	return output
}

func (s replacedShop) expectKeys(want string) {
	s.t.Helper()
	s.expectReply("exists queue", "1 <nil>")
	if got := s.worker.digest(); got != want {
		s.t.Errorf("the namespace has %s, want %s", got, want)
	}
}

// confirmAfter starts a replacement, and answers its question after the function has run.
func (s replacedShop) confirmAfter(flags string, verified func()) (*exec.Cmd, io.Reader) {
	cmd := exec.CommandContext(s.t.Context(), built(s.t, "miructl"), s.words("backup restore --namespace shop --replace --endpoints "+s.pd.addr+" "+flags)...)
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StderrPipe()
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	said := bufio.NewReader(out)
	if text, _ := said.ReadString('"'); !strings.HasSuffix(text, `Type "`) {
		s.t.Fatalf("the restore says %s", text)
	}
	verified()
	fmt.Fprintln(in, "replace shop")
	return cmd, said
}

func TestEndToEndANamespaceGoesBackInTime(t *testing.T) {
	skipIfShort(t)
	authority := tlstest.NewAuthority(t)
	second := startRegion(t, authority)
	s := startReplacedShop(t, authority)
	copied, want := second.shopWith(s.token), s.worker.digest()
	s.run("backup create @good", "backup create @without --exclude-namespace shop")
	s.protect(second)
	good := s.source() + " --replace --at " + s.use().awaitDelta().Format(time.RFC3339Nano)
	s.worker.write(2000, 2500)
	s.run("kv put newer 1 --namespace shop --database 3", "kv put post 1 --namespace blog", "kv put root 1")
	newer := s.worker.digest()

	const replace = "backup restore --namespace shop --replace "
	s.expect(replace+"@good", 2, "not confirmed")
	s.expect(replace+"@good --dry-run", 0, "would be applied: replacement")
	s.expect(replace+"@good --yes --token-file @jobs", 3, "admin")
	s.expect(replace+"@without --yes", 6, "leaves out the keys")
	s.expectKeys(newer)

	// The first run loses its backup after it has deleted the keys, while a client keeps writing.
	var writing sync.WaitGroup
	writing.Go(func() {
		var err error
		for i := 0; err == nil; i++ {
			err = s.worker.redis.Set(t.Context(), fmt.Sprint("late/", i%100), 1, 0).Err()
		}
		expectText(t, err.Error(), "LOADING", "being restored")
	})
	cmd, said := s.confirmAfter("@good", func() { os.Truncate(s.dir+"/good/part-000001", 10) })
	text, _ := io.ReadAll(said)
	expectText(t, fmt.Sprint(string(text), cmd.Wait()), "its clients until", "exit status")
	writing.Wait()
	for _, line := range []string{"get key/199", "dbsize", "scan 0", "blpop queue 1", "flushall"} {
		s.expectReply(line, "LOADING")
	}
	s.expect("kv put {__ns:shop__}0:full 1 --timeout 2s", 3, "being restored")
	s.expect("cluster health", 6, "run it again with the same arguments")
	s.run("kv put post 2 --namespace blog")
	copied.expectReply("get key/199", "LOADING")
	s.expect(replace+"--yes"+s.source(), 6, "choose an earlier or a later one")

	s.run("backup restore --namespace shop --yes" + good)
	s.expectKeys(want)
	s.expect(replace+"@good --yes", 6, "damaged")
	s.expectKeys(want)
	s.expect("kv get newer --namespace shop --database 3", 6, "")
	s.expect("kv get post --namespace blog", 0, "2")
	s.expect("kv get root", 0, "1")

	for _, layout := range []string{"--spread", "--spread=false"} {
		s.use()
		s.restore("shop", layout+good)
		s.awaitDelta()
		s.run("kv put root as" + layout)
		second.use().expect("kv get root", 0, "as"+layout)
		copied.expectKeys(want)
	}
	s.use().expect("cluster health", 0, "healthy")
}

func TestEndToEndANamespaceChangesItsLayoutOffline(t *testing.T) {
	skipIfShort(t)
	s := startReplacedShop(t, tlstest.NewAuthority(t))
	s.run("backup create @early")
	early := s.worker.digest()
	expectText(t, s.restore("copy", "@early --to-namespace copy --spread"), "stay with shop: token worker/jobs")
	s.expect("namespace show copy", 0, "pipelines   ordered")

	s.worker.write(2000, 3000)
	s.expect("backup restore @early --namespace shop --replace --spread --yes", 7, "has changed since the backup")
	s.run("backup create @now")
	want := s.worker.digest()
	s.restore("shop", "@now --replace --spread")
	s.expectKeys(want)
	expectText(t, s.ctl("namespace", "show", "shop"), "__ns:shop__:0:", "pipelines   ordered", "5000 keys")
	s.expect("kv put {__ns:shop__}0:full 1 --timeout 2s", 3, "begin full keys with __ns:shop__:")

	// The backup has the former layout.
	s.restore("shop", "@early --replace")
	s.expectKeys(early)

	s.run("backup create @spread")
	s.restore("shop", "@spread --replace --spread=false")
	cmd, _ := s.confirmAfter("@spread", func() { s.stores[0].child.Signal(syscall.SIGSTOP) })
	s.expect("namespace ls", 0, "restoring")
	cmd.Process.Kill()
	cmd.Wait()
	s.stores[0].child.Signal(syscall.SIGCONT)
	s.expect("namespace spread shop --yes", 3, "restored")
	s.run("backup restore @spread --namespace shop --replace --yes")
	s.expectKeys(early)

	for _, name := range []string{"@first", "@second"} {
		s.run("namespace spread shop --yes")
		s.expectReply("incr rounds", "<nil>")
		want = s.worker.digest()
		s.run("backup create " + name)
		s.restore("shop", name+" --replace --spread=false")
		s.expectKeys(want)
		s.expect("namespace show shop", 0, "one shard")
	}
	s.run("namespace rm shop --yes", "namespace rm copy --yes")
	s.expect("backup create @empty", 0, ": 0 keys")
	s.run("backup restore @early --namespace shop --spread")
}
