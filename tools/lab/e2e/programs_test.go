package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// exampleLanguages maps a language to the command of its programs, with %s for a program's name.
var exampleLanguages = map[string]string{"go": "bin/%s", "python": "python3 python/%s.py", "node": "node node/dist/%s.js"}

// The programs of docs/examples run as a user with permissions on their prefixes only.
func TestEndToEndExamplePrograms(t *testing.T) {
	skipIfShort(t)
	built(t, "miructl")
	dir := buildExamples(t)
	c, ca, _ := protectedConsole(t)
	p := programs{admin: c, shell: shell{dir: dir, env: []string{
		"PATH=/usr/bin:" + os.Getenv("PATH"), // Debian's Python
		"MIRUVOR_TLS_CA=" + ca,
		"MIRUVOR_ENDPOINTS=" + c.router.addr,
	}}}
	p.followReadme(t)

	for language, command := range exampleLanguages {
		one := p.in(command)
		t.Run(language+"/a failed command releases the lock", one.commandFails)
		t.Run(language+"/a window ends", one.windowEnds)
		t.Run(language+"/refusals change nothing", one.refusals)
		t.Run(language+"/a router is down", one.routerIsDown)
	}
	t.Run("go/an expired holder leaves the next one's lock", p.in(exampleLanguages["go"]).expiredHolder)
	t.Run("go/discovery", p.in(exampleLanguages["go"]).discovery)
	t.Run("go/election", p.in(exampleLanguages["go"]).election)
	t.Run("concurrent locks", p.concurrentLocks)
	t.Run("concurrent requests", p.concurrentRequests)
	t.Run("concurrent transfers", p.concurrentTransfers)
}

// Both packages install from a git URL too.
func TestSDKPackagesInstallFromGit(t *testing.T) {
	sdkRuntimes(t)
	dir := t.TempDir()
	installLibraries(t, "../../..", "scripts/sdk", "install", dir, "git")
	c := startCluster(t, 1, 2, fewReplicas)
	p := programs{admin: console{cluster: c}, shell: shell{dir: dir, env: []string{"PATH=/usr/bin:" + os.Getenv("PATH"), "MIRUVOR_ENDPOINTS=" + c.router.addr}}}
	c.ctl("namespace", "create", "demo")
	p.ctl(t, "kv txn put bank/account/ann 100 put bank/account/bob 0")
	for _, language := range []string{"python", "node"} {
		one := p.in(exampleLanguages[language])
		one.expect(t, "lock report 600 echo held", 0, "held")
		one.expect(t, "ratelimit ann 2 600", 0, "allowed")
		one.expect(t, "transfer "+language+" ann bob 30", 0, "done")
		one.expect(t, "audit", 0, "100\n")
	}
	p.expectKeys(t, "bank/account/", "ann 40 bob 60")
	p.expectKeys(t, "rate/", "ann 2")

	// The first program of each language in the guides runs as printed.
	for page, outputs := range map[string][2]string{"clients.md": {"1\n", "2n\n"}, "sdks.md": {"b'stock/apple' 3\n", "stock/pear 3\n"}} {
		text, _ := os.ReadFile("../../../docs/guides/" + page)
		for i, run := range []struct{ fence, program, file string }{{"python", "python3", "python/guide.py"}, {"js", "node", "node/guide.js"}} {
			source := regexp.MustCompile("(?s)```" + run.fence + "\n(.*?)```").FindSubmatch(text)[1]
			os.WriteFile(filepath.Join(dir, run.file), bytes.ReplaceAll(source, []byte("localhost:7400"), []byte(c.router.addr)), 0o600)
			if out, code := p.run(t, run.program+" "+run.file); code != 0 || out != outputs[i] {
				t.Errorf("%s in %s: exit code %d\n%s", run.fence, page, code, out)
			}
		}
	}
}

// buildExamples compiles a copy of docs/examples beside the SDKs, which it installs from their built files.
func buildExamples(t *testing.T) string {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("npm is missing: install Node.js 26")
	}
	dir := t.TempDir()
	installLibraries(t, "../../..", "scripts/sdk", "install", dir)
	output(t, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/bin/", "../../../docs/examples/go/...")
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
// ctl runs a command of miructl kv in the programs' namespace.
func (p programs) ctl(t *testing.T, line string) string {
	t.Helper()
	return (&cluster{t: t, router: p.admin.router}).ctl(strings.Fields(line + " --namespace demo")...)
}

// expectKeys compares the records of a prefix, given as keys and values without that prefix.
func (p programs) expectKeys(t *testing.T, prefix, want string) {
	t.Helper()
	records := strings.ReplaceAll(withoutExpiries(p.ctl(t, "kv scan --prefix "+prefix)), prefix, "")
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
	if got := miructl(t, "", p.admin.router.addr, "kv", "get", "lock/"+name, "--namespace", "demo", "-o", "json"); !strings.Contains(got.out, fmt.Sprint(second)) {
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
	p = p.with("MIRUVOR_ENDPOINTS=" + down + "," + up.addr)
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
