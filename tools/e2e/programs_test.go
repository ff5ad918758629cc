package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/tlsconfig"
)

// exampleLanguages maps a language to the command of its programs, with %s for a program's name.
var exampleLanguages = map[string]string{"go": "bin/%s", "python": "python3 python/%s.py", "node": "node node/dist/%s.js"}

// The programs of docs/examples run as a user with permissions on their prefixes only.
func TestEndToEndExamplePrograms(t *testing.T) {
	built(t, "miructl")
	dir := buildExamples(t)
	c, ca, asNode := protectedConsole(t)
	p := programs{admin: c, shell: shell{dir: dir, env: []string{
		"PATH=/usr/bin:" + os.Getenv("PATH"), // Debian's Python
		"MIRUVOR_TLS_CA=" + ca,
		"NODE_EXTRA_CA_CERTS=" + ca,
		"MIRUVOR_ENDPOINTS=" + c.router.addr,
		"MIRUVOR_URLS=https://" + c.router.http,
	}}}
	p.followReadme(t)

	for language, command := range exampleLanguages {
		one := p.in(command)
		t.Run(language+"/an expired holder leaves the next one's lock", one.expiredHolder)
		t.Run(language+"/a failed command releases the lock", one.commandFails)
		t.Run(language+"/a window ends", one.windowEnds)
		t.Run(language+"/refusals change nothing", one.refusals)
		t.Run(language+"/a router is down", one.routerIsDown)
	}
	t.Run("go/discovery", p.in(exampleLanguages["go"]).discovery)
	t.Run("go/election", p.in(exampleLanguages["go"]).election)
	t.Run("concurrent locks", p.concurrentLocks)
	t.Run("concurrent requests", p.concurrentRequests)
	t.Run("concurrent transfers", p.concurrentTransfers)
	// For the Go client, exactlyonce_test.go covers lost responses.
	for _, language := range []string{"python", "node"} {
		lossy := p.in(exampleLanguages[language]).with("MIRUVOR_URLS=" + lossyProxy(t, c.router.http, asNode))
		t.Run(language+"/lost responses", lossy.lostResponses)
	}
}

// buildExamples compiles a copy of docs/examples, and returns its directory.
func buildExamples(t *testing.T) string {
	for _, program := range []string{"python3", "npm"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed: scripts/e2e-tools installs it")
		}
	}
	const source = "../../docs/examples/"
	dir := t.TempDir()
	for language, patterns := range map[string]string{"python": "*.py", "node": "*.ts *.json"} {
		output(t, "sh", "-ec", fmt.Sprintf(`mkdir "$0"; cd %s; cp %s "$0"`, source+language, patterns), filepath.Join(dir, language))
	}
	node := filepath.Join(dir, "node")
	installLibraries(t, node, "npm", "ci", "--omit=optional", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0")
	output(t, "npm", "--prefix", node, "run", "build")
	output(t, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/bin/", source+"go/...")
	return dir
}

// programs runs the examples.
type programs struct {
	shell
	admin   console
	command string // of one language; see in
}

func (p programs) in(command string) programs {
	p.command = command
	return p
}

func (p programs) with(variables ...string) programs {
	p.env = slices.Concat(p.env, variables)
	return p
}

// line completes a line such as "lock a 5 true" to a command.
func (p programs) line(line string) string {
	name, args, _ := strings.Cut(line, " ")
	return fmt.Sprintf(p.command, name) + " " + args
}

// expect runs a line, checks the exit code and a part of the output, and returns the output.
func (p programs) expect(t *testing.T, line string, code int, text string) string {
	t.Helper()
	out, got := p.run(t, p.line(line))
	if got != code || !strings.Contains(out, text) {
		t.Errorf("%s: exit code %d, want %d and %q:\n%s", p.line(line), got, code, text, out)
	}
	return out
}

// ctl runs a line of miructl as the administrator, and returns its output.
func (p programs) ctl(t *testing.T, line string) string {
	t.Helper()
	return (&cluster{t: t, router: p.admin.router}).ctl(strings.Fields(line)...)
}

// expectKeys compares the records of a prefix, given as keys and values without that prefix.
func (p programs) expectKeys(t *testing.T, prefix, want string) {
	t.Helper()
	records := strings.ReplaceAll(p.ctl(t, "kv scan --prefix "+prefix), prefix, "")
	if got := strings.Join(strings.Fields(records), " "); got != want {
		t.Errorf("%s holds %q, want %q", prefix, got, want)
	}
}

// followReadme runs the page's commands, and signs in as the user that they create.
func (p *programs) followReadme(t *testing.T) {
	admin := p.with("PATH="+filepath.Dir(built(t, "miructl"))+":/usr/bin:/bin", "MIRUVOR_ENDPOINTS="+p.admin.router.addr,
		"MIRUVOR_PROFILE="+os.Getenv("MIRUVOR_PROFILE"))
	for _, step := range examples(t, "examples/README.md", "$ ") {
		sh := p.shell
		if strings.Contains(step.command, "miructl") {
			sh = admin.shell
		}
		out, _ := sh.run(t, strings.Replace(step.command, "go run ./go/", "bin/", 1))
		if err := step.compare(out, varying); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(step.command, "> password") {
			file := filepath.Join(p.dir, "password")
			p.admin.expect("kv scan --prefix rate/ --user app --password-file "+file, 0, "")
			*p = p.with("MIRUVOR_USER=app", "MIRUVOR_PASSWORD="+readLines(t, file)[0])
		}
	}
}

// fresh returns a name that no other test uses.
func fresh() string { return strings.ToLower(rand.Text()[:8]) }

// The first holder outlasts its lock, and ends while the second one holds it.
func (p programs) expiredHolder(t *testing.T) {
	name := fresh()
	hold := func(seconds int, holder string) (version uint64, end func()) {
		file := filepath.Join(p.dir, name+holder)
		var running sync.WaitGroup
		running.Go(func() {
			p.expect(t, fmt.Sprintf(`lock %s %d sh -c 'echo $FENCING_VERSION > $0; while [ -e $0 ]; do sleep 0.05; done' %s`, name, seconds, file), 0, "")
		})
		end = func() {
			os.Remove(file)
			running.Wait()
		}
		t.Cleanup(end)
		eventually(t, time.Minute, "the "+holder+" holder", func() (err error) {
			text, _ := os.ReadFile(file)
			version, err = strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
			return err
		})
		return version, end
	}
	first, endFirst := hold(1, "first")
	second, endSecond := hold(600, "second")
	if second <= first {
		t.Errorf("version %d follows version %d", second, first)
	}
	endFirst()
	if got := miructl(t, "", p.admin.router.addr, "kv", "get", "lock/"+name, "-o", "json"); !strings.Contains(got.out, fmt.Sprint(second)) {
		t.Errorf("the lock of version %d is gone: %+v", second, got)
	}
	endSecond()
	p.expectKeys(t, "lock/"+name, "")
}

func (p programs) commandFails(t *testing.T) {
	name := fresh()
	p.expect(t, "lock "+name+" 600 sh -c 'echo ran; exit 1'", 1, "ran\n")
	p.expectKeys(t, "lock/"+name, "")
}

func (p programs) windowEnds(t *testing.T) {
	name := fresh()
	p.expect(t, "ratelimit "+name+" 1 1", 0, "allowed")
	eventually(t, time.Minute, "the next window", func() error {
		if out, code := p.run(t, p.line("ratelimit "+name+" 1 600")); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	p.expect(t, "ratelimit "+name+" 1 600", 3, "denied")
}

// refusals uses the accounts and the receipt that the README leaves.
func (p programs) refusals(t *testing.T) {
	before := p.ctl(t, "kv scan --prefix bank/")
	p.expect(t, "transfer new ann bob 71", 1, "ann has only 70")
	p.expect(t, "transfer new ann eve 1", 1, "eve has no account")
	p.expect(t, "transfer new ann ann 1", 1, "two different accounts")
	p.expect(t, "transfer order-7 ann bob 1", 1, "another transfer: 30 from ann to bob")
	p.with("MIRUVOR_PASSWORD=wrong").expect(t, "transfer new ann bob 1", 1, "UNAUTHENTICATED")
	if after := p.ctl(t, "kv scan --prefix bank/"); after != before {
		t.Errorf("the keys were\n%s\nand are\n%s", before, after)
	}
}

func (p programs) routerIsDown(t *testing.T) {
	down, up := fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0]), p.admin.router
	p = p.with("MIRUVOR_ENDPOINTS="+down+","+up.addr, "MIRUVOR_URLS=https://"+down+",https://"+up.http)
	p.expect(t, "ratelimit "+fresh()+" 1 1", 0, "allowed")
}

// concurrently calls f three times for each language, all at once.
func (p programs) concurrently(f func(p programs, round int)) {
	var group sync.WaitGroup
	for _, command := range exampleLanguages {
		for round := range 3 {
			group.Go(func() { f(p.in(command), round) })
		}
	}
	group.Wait()
}

// Each holder writes its version twice, so overlapping holders would break the order.
func (p programs) concurrentLocks(t *testing.T) {
	p.concurrently(func(p programs, _ int) {
		p.expect(t, `lock shared 600 sh -c 'echo $FENCING_VERSION; sleep 0.2; echo $FENCING_VERSION' >> versions`, 0, "")
	})
	versions := readLines(t, filepath.Join(p.dir, "versions"))
	if len(versions) != 18 || !slices.IsSorted(versions) || len(slices.Compact(slices.Clone(versions))) != 9 {
		t.Errorf("want 9 rising versions, each twice: %q", versions)
	}
	p.expectKeys(t, "lock/shared", "")
}

func (p programs) concurrentRequests(t *testing.T) {
	var allowed atomic.Int32
	p.concurrently(func(p programs, _ int) {
		switch out, code := p.run(t, p.line("ratelimit shared 4 600")); {
		case code == 0 && out == "allowed\n":
			allowed.Add(1)
		case code != 3 || out != "denied\n":
			t.Errorf("%s: exit code %d\n%s", p.command, code, out)
		}
	})
	if allowed.Load() != 4 {
		t.Errorf("%d of 9 requests were allowed, want 4", allowed.Load())
	}
	p.expectKeys(t, "rate/shared", "9")
}

// Each run makes a transfer of its own, and one that two other runs make too.
func (p programs) concurrentTransfers(t *testing.T) {
	p.ctl(t, "kv txn put bank/account/shared-a 1000 put bank/account/shared-b 1000")
	p.concurrently(func(p programs, round int) {
		p.expect(t, fmt.Sprintf("transfer shared-%d shared-a shared-b 100", round), 0, "done")
		p.expect(t, "transfer "+fresh()+" shared-b shared-a 1", 0, "done")
	})
	p.expectKeys(t, "bank/account/shared-", "a 709 b 1291")
}

// lostResponses runs behind a lossyProxy.
func (p programs) lostResponses(t *testing.T) {
	name := fresh()
	p.expect(t, "lock "+name+" 600 echo held", 0, "held")
	p.expectKeys(t, "lock/"+name, "")

	// Each request counts twice, which also shows that the proxy drops responses.
	p.expect(t, "ratelimit "+name+" 3 600", 0, "allowed")
	p.expect(t, "ratelimit "+name+" 3 600", 3, "denied")
	p.expectKeys(t, "rate/"+name, "4")

	p.ctl(t, fmt.Sprintf("kv txn put bank/account/%[1]sa 100 put bank/account/%[1]sb 0", name))
	p.expect(t, fmt.Sprintf("transfer %[1]s %[1]sa %[1]sb 30", name), 0, "done")
	p.expectKeys(t, "bank/account/"+name, "a 70 b 30")
}

// lossyProxy forwards each HTTPS request to a router, and breaks the connection in place of every
// other response, starting with the first. It returns its URL.
func lossyProxy(t *testing.T, router, tlsFlags string) string {
	var files tlsconfig.Files
	if _, err := fmt.Sscanf(tlsFlags, " --tls-ca=%s --tls-cert=%s --tls-key=%s", &files.CA, &files.Cert, &files.Key); err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	toRouter, err := tlsconfig.Files{CA: files.CA}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: router})
	proxy.Transport = &http.Transport{TLSClientConfig: toRouter, DisableKeepAlives: true}
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.URL
}
