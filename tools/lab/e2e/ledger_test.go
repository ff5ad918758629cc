package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const ledgerPage = "guides/ledger.md"

// The page shows all of ledger.go below its imports, and no other code.
func TestTheLedgerPageShowsItsProgram(t *testing.T) {
	_, rest, _ := strings.Cut(deployed(t, "../docs/examples/go/ledger/ledger.go"), "\n)\n")
	for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(deployed(t, "../docs/"+ledgerPage), -1) {
		if !strings.Contains(rest, block[1]) {
			t.Errorf("ledger.go lacks this code of the page:\n%s", block[1])
		}
		rest = strings.Replace(rest, block[1], "", 1)
	}
	if rest = strings.TrimSpace(rest); rest != "" {
		t.Errorf("the page lacks this code of ledger.go:\n%s", rest)
	}
}

// A reader follows these pages in one shell, where the exported credentials of one page would break the next.
func TestTheFirstPagesExportNothing(t *testing.T) {
	for _, page := range []string{"../README.md", "start/tutorial.md", ledgerPage} {
		for _, step := range examples(t, page, "$ ") {
			if strings.Contains(step.command, "export ") {
				t.Errorf("%s: %s", page, step.command)
			}
		}
	}
}

// The commands run as printed, on a cluster with TLS and users. They have only the token of their namespace.
func TestEndToEndLedger(t *testing.T) {
	bin := t.TempDir()
	path := "PATH=" + bin + ":" + filepath.Dir(built(t, "miructl")) + ":/usr/bin:/bin"
	output(t, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, "../../../docs/examples/go/ledger")
	c, ca, _ := protectedConsole(t)
	os.WriteFile(c.dir+"/reader", fmt.Appendf(nil, "tls_ca: %s\n", ca), 0o600)
	p := programs{admin: c, command: "%s", shell: shell{dir: t.TempDir(), env: []string{path, "MIRUVOR_TLS_CA=" + ca, "MIRUVOR_ENDPOINTS=" + c.router.addr}}}
	os.Mkdir(p.dir+"/data", 0o700)

	t.Run("one shard", func(t *testing.T) { p.followLedger(t, "demo") })
	t.Run("spread", func(t *testing.T) { p.followLedger(t, "spread --spread") })
}

// followLedger runs the page's commands in the namespace that these arguments create.
func (p programs) followLedger(t *testing.T, namespace string) {
	name := strings.Fields(namespace)[0]
	admin := p.with("MIRUVOR_PROFILE=" + os.Getenv("MIRUVOR_PROFILE"))
	admin.expect(t, "miructl namespace create "+namespace+" --timeout=30s --with-user > data/token", 0, "")
	token, _ := p.run(t, "cat data/token")
	p = p.with("MIRUVOR_NAMESPACE="+name, "MIRUVOR_TOKEN="+strings.TrimSpace(token), "MIRUVOR_PROFILE="+p.admin.dir+"/reader")

	var follower background
	var followed []string // the lines that the follower must have printed so far
	for _, step := range examples(t, ledgerPage, "$ ") {
		switch command := strings.TrimSpace(step.command); {
		case strings.HasPrefix(command, "go build"):
		case strings.HasSuffix(command, " &"):
			follower, followed = p.background(t, strings.TrimSuffix(command, " &")), []string{strings.TrimSpace(step.output)}
			follower.prints(followed...)
		case strings.HasPrefix(command, "kill "):
			follower.cmd.Process.Kill()
		case followed != nil:
			p.expect(t, command, 0, "")
			followed = append(followed, strings.TrimSpace(step.output))
			follower.prints(followed...)
		default:
			out, _ := p.run(t, strings.Replace(command, "--namespace demo", "--namespace "+name, 1))
			if err := step.compare(out, varying); err != nil {
				t.Fatal(err)
			}
		}
	}
	const uuid = "0194f1c2-7b3a-7c41-9d2e-5a6b7c8d9e0f" // the kind of ID that the page advises
	p.expect(t, "ledger transfer "+uuid+" ann/cash bob/cash 1", 0, "")
	p.expect(t, "ledger transfer "+uuid+" ann/cash bob/cash 2", 1, "the ID is taken")
	p.expect(t, "ledger history ann "+uuid, 0, "")
}
