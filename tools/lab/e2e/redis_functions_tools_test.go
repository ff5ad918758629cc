package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// Each row of the guide's table has a case, which is named after its first command.
func TestEndToEndToolsTreatLibrariesAsTheGuideSays(t *testing.T) {
	cases := map[string]func(libraryScene){
		"backup create": libraryScene.backUp, "standby follow": libraryScene.standBy, "backup restore": libraryScene.restore,
		"namespace spread": libraryScene.spread, "import redis": libraryScene.importRedis, "export redis": libraryScene.exportRedis,
		"import compare": libraryScene.compare, "kv scan": libraryScene.scan,
	}
	guide, _ := os.ReadFile("../../../docs/guides/scripts.md")
	_, section, _ := strings.Cut(string(guide), "### Libraries in backups and moves")
	section, _, _ = strings.Cut(section, "\n#")
	rows := regexp.MustCompile("(?m)^\\| `(.*?)`").FindAllStringSubmatch(section, -1)
	if len(rows) != len(cases) {
		t.Fatalf("the guide has %d rows, and this test %d cases", len(rows), len(cases))
	}
	shared := startCluster(t, 1, 2, fewReplicas)
	for _, row := range rows {
		name := strings.ReplaceAll(row[1], " ", "-")
		t.Run(name, func(t *testing.T) {
			own := *shared
			own.t = t
			s := libraryScene{console: console{&own, t.TempDir()}, name: name}
			s.do("namespace create NS", "user add NS --namespace NS --role readwrite --no-password")
			s.app = redis.NewClient(&redis.Options{Addr: own.router.redis, Password: s.save("token", "token create "+name+" app")})
			defer s.app.Close()
			eventuallyReady(t, time.Minute, "the router to serve the namespace", func() error { return s.app.Set(t.Context(), "cached", 1, 0).Err() })
			s.load(s.app, "lib", "first")
			cases[row[1]](s)
		})
	}
}

// libraryScene is a namespace with the key "cached", and the library "lib" in the version "first". In command lines, NS
// stands for its name.
type libraryScene struct {
	console
	name string
	app  *redis.Client
}

func (s libraryScene) do(lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		s.run(strings.ReplaceAll(line, "NS", s.name))
	}
}

// gives runs a line once, and checks its exit code and output.
func (s libraryScene) gives(line string, code int, texts ...string) {
	s.t.Helper()
	got := miructl(s.t, "", s.pd.addr, s.words(strings.ReplaceAll(line, "NS", s.name))...)
	if got.code != code {
		s.t.Fatalf("%s: %+v", line, got)
	}
	for _, text := range texts {
		expectText(s.t, got.out+got.err, text)
	}
}

func (s libraryScene) load(to *redis.Client, library, version string) {
	s.t.Helper()
	source := fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return 'version-%s' end)", library, version)
	if err := to.FunctionLoadReplace(s.t.Context(), source).Err(); err != nil {
		s.t.Fatal(err)
	}
}

// holds waits until a namespace, in either layout, has just these versions of libraries and keys "cached".
func (s libraryScene) holds(namespace, want string) {
	s.t.Helper()
	namespace = strings.ReplaceAll(namespace, "NS", s.name)
	records := regexp.MustCompile(`(?m)^{?__ns:` + namespace + `__.*`)
	eventually(s.t, time.Minute, "namespace "+namespace+" to hold "+want, func() error {
		all := strings.Join(records.FindAllString(s.ctl("kv", "scan"), -1), "\n")
		if got := strings.Join(regexp.MustCompile(`version-\w+|cached`).FindAllString(all, -1), " "); got != want {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
}

func (s libraryScene) redis() (_ *redis.Client, addr string) {
	addr = redistest.Redis(s.t)
	server := redis.NewClient(&redis.Options{Addr: addr})
	s.t.Cleanup(func() { server.Close() })
	return server, addr
}

func (s libraryScene) backUp() {
	s.do("backup create @backup --exclude-namespace NS", "backup restore @backup --namespace NS --to-namespace of-backup --allow-incomplete")
	s.holds("of-backup", "version-first")
}

func (s libraryScene) standBy() {
	other := planCluster(s.t, 1, 2, fewReplicas)
	other.pd.spec.Args = append(other.pd.spec.Args, "--raft-log=disk")
	other.stores[0].logBesideData()
	other.begin()
	standby := libraryScene{console: console{other, s.dir}, name: s.name}
	follower := s.newFollower("@deltas --exclude-namespace " + s.name)
	follower.start()
	s.expect("backup ls @deltas", 0, "leaves out the keys")
	args := s.words("standby follow @deltas --endpoints " + other.router.addr)
	applier := &process{t: s.t, spec: proc.Spec{Name: "standby", Path: built(s.t, "miructl"), Args: args, Log: s.dir + "/standby.log"}}
	applier.start()
	standby.holds("NS", "version-first")
	s.load(s.app, "lib", "second")
	standby.holds("NS", "version-second")
	killAll(applier, follower)
	standby.do("standby reload @deltas --yes", "standby promote @deltas")
	standby.holds("NS", "version-second")
}

func (s libraryScene) restore() {
	s.do("backup create @backup", "backup restore @backup --namespace NS --to-namespace whole")
	s.do("backup restore @backup --namespace NS --to-namespace part --prefix c")
	s.holds("whole", "cached version-first")
	s.holds("part", "cached")
	for _, flags := range []string{"--merge --existing overwrite", "--replace"} {
		s.load(s.app, "lib", "second")
		s.load(s.app, "new", "third")
		s.gives("backup restore @backup --namespace NS --merge", 0, "different in the backup: 1 key", "__functions__")
		s.holds("NS", "cached version-second version-third")
		s.do("backup restore @backup --namespace NS --yes " + flags)
		s.holds("NS", "cached version-first")
	}
}

func (s libraryScene) spread() {
	s.do("namespace spread NS --yes")
	s.holds("NS", "cached version-first")
	s.do("namespace rm NS --yes")
	s.holds("NS", "")
}

func (s libraryScene) importRedis() {
	server, addr := s.redis()
	s.load(server, "other", "second")
	s.gives("import redis "+addr+" --namespace NS --db 1 --to-db 1 --prefix x", 6, "holds other libraries")
	s.do("import redis " + addr + " --namespace NS --db 1 --to-db 1 --prefix x --overwrite --yes")
	s.holds("NS", "cached version-second")
}

func (s libraryScene) exportRedis() {
	server, addr := s.redis()
	s.load(server, "lib", "stale")
	s.load(server, "foreign", "foreign")
	s.gives("export redis "+addr+" --namespace NS", 6, "nothing was exported", "(lib)", "FUNCTION DELETE")
	s.gives("export redis "+addr+" --namespace NS --merge", 6, "wrote 1 key", "(lib)", "--overwrite")
	s.gives("export redis "+addr+" --namespace NS --overwrite --yes", 0, "keeps 1 library of functions that the namespace lacks")
	expectRedis(s.t, redis.Options{Addr: addr}, "fcall lib 0", "version-first")
}

func (s libraryScene) compare() {
	server, addr := s.redis()
	expectRedis(s.t, redis.Options{Addr: addr}, "set cached 1", "OK")
	s.load(server, "lib", "second")
	s.load(server, "missing", "third")
	s.load(s.app, "surplus", "fourth")
	line := "import compare " + addr + " --namespace NS "
	s.gives(line+"--differences-file @suspects", 6, "3 differences", "library lib has other code", "library missing is missing", "library surplus is not in Redis")
	s.gives(line+"--keys-file @suspects --repair --yes", 0, "before the repair, library surplus is not in Redis", "copied 2, deleted 1): 0 differences")
	s.holds("NS", "cached version-second version-third")
	expectRedis(s.t, *s.app.Options(), "fcall missing 0", "version-third")
}

func (s libraryScene) scan() {
	s.gives("kv del-range --namespace NS --all --yes", 0, "removed 1 key")
	s.holds("NS", "version-first")
	s.save("keys", "kv scan --prefix {__ns:"+s.name+"__}")
	s.gives("kv biggest --prefix {__ns:NS__}", 0, "__functions__")
	s.gives("kv del-range --prefix {__ns:NS__} --dry-run", 0, "0 keys")
	s.gives("kv del-range --prefix {__ns:NS__} --yes", 0, "0 keys")
	s.gives("kv del {__ns:NS__}__functions__", 3, "change them with FUNCTION")
	s.holds("NS", "version-first")
	expectRedis(s.t, *s.app.Options(), "function flush", "OK")
	s.gives("kv verify @keys", 6, "__functions__")
	s.do("kv load @keys", "kv verify @keys")
	expectRedis(s.t, *s.app.Options(), "fcall lib 0", "version-first")
}
