package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var daemonNames = []string{"miruvor-pd", "miruvor-kvnode", "miruvor-router"}

// Each daemon accepts the installed and the documented files, and what it prints of them.
func TestEndToEndShippedConfigurationsLoad(t *testing.T) {
	texts := []string{deployed(t, "package/miruvor.yaml")}
	for page, pattern := range map[string]string{"deploy.md": "(?s)miruvor.yaml <<END\n(.*?)END", "configuration.md": "(?s)```yaml\n(.*?)```"} {
		found := regexp.MustCompile(pattern).FindStringSubmatch(deployed(t, filepath.Join("..", "docs", page)))
		if found == nil {
			t.Fatalf("%s shows no configuration", page)
		}
		texts = append(texts, strings.NewReplacer("$IP", "10.0.0.1", "$N", "1").Replace(found[1]))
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

func TestEndToEndInstallFollowsThePrefix(t *testing.T) {
	const prefix = "/opt/two words"
	dest := t.TempDir()
	install := exec.Command("scripts/install", filepath.Dir(built(t, "miructl")), prefix, dest)
	install.Dir = "../.."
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
}
