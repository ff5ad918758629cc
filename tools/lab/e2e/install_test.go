package e2e

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

var daemonNames = []string{"miruvor-pd", "miruvor-kvnode", "miruvor-router"}

// Each daemon accepts the installed, the bundled and the documented files, and what it prints of them.
func TestEndToEndShippedConfigurationsLoad(t *testing.T) {
	t.Parallel()
	texts := append(bundledConfigurations(t, false), deployed(t, "package/miruvor.yaml"))
	for _, page := range []string{"reference/configuration.md", "operations/by-hand.md"} {
		documented := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(deployed(t, "../docs/"+page))
		if documented == nil {
			t.Fatalf("%s shows no configuration", page)
		}
		texts = append(texts, documented[1])
	}
	file := filepath.Join(t.TempDir(), "miruvor.yaml")
	printConfig := func(daemon, text string) (string, error) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(built(t, daemon), "--config", file, "--print-config", "--log-level=error").CombinedOutput()
		return regexp.MustCompile(" # from .*").ReplaceAllString(string(out), ""), err
	}
	for _, daemon := range daemonNames {
		for _, text := range texts {
			first, err := printConfig(daemon, text)
			if second, _ := printConfig(daemon, first); err != nil || first != second || !strings.Contains(first, "\n  addr: ") {
				t.Errorf("%s: %v\n%s\nread again:\n%s", daemon, err, first, second)
			}
		}
		var exit *exec.ExitError
		if out, err := printConfig(daemon, "tls-cret: a"); !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(out, `"tls-cret"`) {
			t.Errorf("%s with an unknown key: %v, %s", daemon, err, out)
		}
	}
}

func TestEndToEndEitherTheStoreOrTheUnitRunsABundlesRouter(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "miruvor.yaml")
	relocate := strings.NewReplacer("/etc/miruvor/miruvor.yaml", file).Replace
	condition := regexp.MustCompile(`(?m)^ExecCondition=(.*)`).FindStringSubmatch(deployed(t, "systemd/miruvor-router.service"))
	if condition == nil {
		t.Fatal("the router's unit has no condition")
	}
	for _, combined := range []bool{false, true} {
		if err := os.WriteFile(file, []byte(relocate(bundledConfigurations(t, combined)[0])), 0o600); err != nil {
			t.Fatal(err)
		}
		inStore := strings.Contains(output(t, built(t, "miruvor-kvnode"), "--config", file, "--print-config"), "10.0.0.1:7401")
		inUnit := exec.Command("sh", "-c", relocate(condition[1])).Run() == nil
		if inStore != combined || inUnit == combined {
			t.Errorf("combined %t: in the store %t, in its own unit %t", combined, inStore, inUnit)
		}
	}
}

// bundledConfigurations installs bundles for each kind of host, and returns their miruvor.yaml.
func bundledConfigurations(t *testing.T, combined bool) (texts []string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	result, err := bundle.Dir(t.TempDir()).Init([]string{"10.0.0.1=no", "fd00::2=010", "kv3.test=c"},
		bundle.Options{Combined: combined, Etcd: bundle.EtcdOptions{Namespace: "010"}, Creation: bundle.Creation{RaftLog: "disk", ReadsLease: true}})
	must(err)
	for _, written := range result.Bundles {
		file, err := os.ReadFile(written.File)
		must(err)
		b, err := bundle.Read(bytes.NewReader(file))
		must(err)
		machine := bundle.Target{Root: t.TempDir(), UID: os.Getuid(), GID: os.Getgid(), Memory: 2 << 30, Now: time.Now()}
		machine.Has = func(context.Context, string) error { return nil }
		must(os.MkdirAll(machine.Root+"/etc/miruvor", 0o755))
		_, err = machine.Install(t.Context(), b, bundle.InstallOptions{})
		must(err)
		text, err := os.ReadFile(machine.Root + "/etc/miruvor/miruvor.yaml")
		must(err)
		texts = append(texts, string(text))
	}
	return texts
}

func TestEndToEndInstallFollowsThePrefix(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	const prefix = "/opt/two words"
	dest := t.TempDir()
	install := exec.Command("scripts/install", filepath.Dir(built(t, "miructl")), prefix, dest)
	install.Dir = "../../.."
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	expect := func(file, want string) {
		t.Helper()
		if !strings.Contains(output(t, "gzip", "-cdf", filepath.Join(dest, prefix, file)), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
	for _, daemon := range daemonNames {
		expect("lib/systemd/system/"+daemon+".service", `ExecStart="`+prefix+"/bin/"+daemon+`" `)
		expect("share/man/man1/"+daemon+".1.gz", `.B \-\-config file`)
		expect("share/bash-completion/completions/"+daemon, "__start_"+daemon)
	}
	expect("share/man/man1/miructl.1.gz", ".B miructl kv put KEY VALUE")
	expect("share/man/man1/miruload.1.gz", ".B miruload run [flags]")
	expect("share/miruvor/needrestart.conf", "qr(^miruvor-)} = 0")
	expect("share/miruvor/proto/kvpb/kv.proto", "service KV")
	expect("share/doc/miruvor/docs/README.md", "](https://github.com/miruvor/miruvor/blob/main/docs/internals/README.md)")

	manual, protos := filepath.Join(dest, prefix, "share/doc/miruvor"), filepath.Join(dest, prefix, "share/miruvor/proto")
	if _, err := os.Stat(manual + "/docs/internals"); err == nil {
		t.Error("the internals are installed")
	}
	expectTargetsExist(t, manual, ".md", `\]\(([^):#\s]+)[)#]`, filepath.Dir)
	expectTargetsExist(t, protos, ".proto", `import "(.+)";`, func(string) string { return protos })
}

// make playground rebuilds all programs but miruload.
func TestEndToEndInstallRefusesWhatThePlaygroundHasBuilt(t *testing.T) {
	t.Parallel()
	for name, miruload := range map[string]string{"missing": "", "older": "#!/bin/sh\necho miruload 0.1.0\n"} {
		bin, dest := t.TempDir(), t.TempDir()
		var err error
		for _, program := range append([]string{"miructl"}, daemonNames...) {
			err = errors.Join(err, os.Symlink(built(t, program), filepath.Join(bin, program)))
		}
		if miruload != "" {
			err = errors.Join(err, os.WriteFile(filepath.Join(bin, "miruload"), []byte(miruload), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		install := exec.Command("scripts/install", bin, "/usr", dest)
		install.Dir = "../../.."
		out, err := install.CombinedOutput()
		if written, _ := os.ReadDir(dest); err == nil || !strings.Contains(string(out), "run make build") || len(written) > 0 {
			t.Errorf("miruload is %s: installed %v, with the error %v:\n%s", name, written, err, out)
		}
	}
}

// expectTargetsExist follows the references in all files of one kind. base says what they are relative to.
func expectTargetsExist(t *testing.T, root, extension, pattern string, base func(file string) string) {
	t.Helper()
	reference, followed := regexp.MustCompile(pattern), 0
	code := regexp.MustCompile("(?s)```.*?```|`[^`\n]+`")
	err := filepath.WalkDir(root, func(file string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != extension {
			return err
		}
		text, err := os.ReadFile(file)
		for _, found := range reference.FindAllSubmatch(code.ReplaceAll(text, nil), -1) {
			followed++
			if _, err := os.Stat(filepath.Join(base(file), string(found[1]))); err != nil {
				t.Errorf("%s refers to %s, which is not installed", file, found[1])
			}
		}
		return err
	})
	if err != nil || followed == 0 {
		t.Errorf("followed %d references in %s: %v", followed, root, err)
	}
}

func TestThePackagedDaemonsDivideTheMemory(t *testing.T) {
	shares := regexp.MustCompile(`(?m)^  memory: (\d+)%$`).FindAllStringSubmatch(deployed(t, "package/miruvor.yaml"), -1)
	total := 0
	for _, share := range shares {
		percent, _ := strconv.Atoi(share[1])
		total += percent
	}
	if len(shares) != len(daemonNames) || total > 90 {
		t.Errorf("%d daemons have a share, %d %% in all", len(shares), total)
	}
}
