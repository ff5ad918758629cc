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

// The commands run as printed, on a cluster with TLS and users. After the namespace's creation, they have only its token.
func TestEndToEndLedger(t *testing.T) {
	bin := t.TempDir()
	path := "PATH=" + bin + ":" + filepath.Dir(built(t, "miructl")) + ":/usr/bin:/bin"
	output(t, "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, "../../../docs/examples/go/ledger")
	c, ca, _ := protectedConsole(t)
	os.WriteFile(c.dir+"/reader", fmt.Appendf(nil, "tls_ca: %s\n", ca), 0o600)
	p := programs{admin: c, command: "%s", shell: shell{dir: t.TempDir(), env: []string{path, "MIRUVOR_TLS_CA=" + ca, "MIRUVOR_ENDPOINTS=" + c.router.addr}}}
	os.Mkdir(p.dir+"/data", 0o700)

	t.Run("one shard", func(t *testing.T) { p.followLedger(t, "ledger") })
	t.Run("spread", func(t *testing.T) { p.followLedger(t, "spread --spread") })
}

// followLedger runs the page's commands in the namespace that these arguments create.
func (p programs) followLedger(t *testing.T, namespace string) {
	var follower background
	var followed []string // the lines that the follower must have printed so far
	for _, step := range examples(t, ledgerPage, "$ ") {
		switch command := strings.TrimSpace(step.command); {
		case strings.HasPrefix(command, "go build"):
		case strings.HasPrefix(command, "miructl namespace create"):
			admin := p.with("MIRUVOR_PROFILE=" + os.Getenv("MIRUVOR_PROFILE"))
			admin.expect(t, strings.Replace(command, "ledger", namespace+" --timeout=30s", 1), 0, "")
		case strings.HasPrefix(command, "export "):
			token, _ := p.run(t, command+"; printenv MIRUVOR_TOKEN")
			p = p.with("MIRUVOR_NAMESPACE="+strings.Fields(namespace)[0], "MIRUVOR_TOKEN="+strings.TrimSpace(token),
				"MIRUVOR_PROFILE="+p.admin.dir+"/reader")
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
			out, _ := p.run(t, command)
			if err := step.compare(out, varying); err != nil {
				t.Fatal(err)
			}
		}
	}
}
