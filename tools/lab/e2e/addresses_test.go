package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// runBriefly runs a program that is expected to end by itself.
func runBriefly(t *testing.T, env []string, args ...string) (said string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, built(t, args[0]), args[1:]...)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), env...)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func TestEndToEndAddressesThatCanNeverWorkAreUsageErrors(t *testing.T) {
	t.Parallel()
	refused := func(want string, env []string, args ...string) {
		t.Helper()
		if said, code := runBriefly(t, env, args...); code != 2 || !strings.Contains(said, want) {
			t.Errorf("%q %q: exit code %d, want 2 and %q: %s", env, args, code, want, said)
		}
	}
	const bad = "127.0.0.1:70000"
	// The flags come from --help, so that a new one cannot be forgotten.
	addressFlag := regexp.MustCompile(`(?m)^ +(--[a-z-]+) (name=)?address`)
	for _, command := range [][]string{{"miruvor-pd"}, {"miruvor-kvnode"}, {"miruvor-router"}, {"miruload", "run"}} {
		help, _ := runBriefly(t, nil, append(command, "--help")...)
		flags := addressFlag.FindAllStringSubmatch(help, -1)
		if len(flags) == 0 {
			t.Errorf("%s has no address flags: %s", command, help)
		}
		for _, flag := range flags {
			refused(flag[1]+` "`, nil, append(command, flag[1], flag[2]+bad)...)
		}
	}
	profile := filepath.Join(t.TempDir(), "profile.yaml")
	if err := os.WriteFile(profile, []byte("endpoints: ["+bad+"]"), 0o600); err != nil {
		t.Fatal(err)
	}
	refused("--endpoints", nil, "miructl", "store", "ls", "--endpoints", bad)
	refused("MIRUVOR_ENDPOINTS", []string{"MIRUVOR_ENDPOINTS=" + bad}, "miructl", "store", "ls")
	refused("profile", []string{"MIRUVOR_ENDPOINTS=", "MIRUVOR_PROFILE=" + profile}, "miructl", "store", "ls")
	refused("--addr has the same port", nil, "miruvor-router", "--redis-addr=127.0.0.1:7400")
}

func TestEndToEndDaemonsIgnoreProxyVariables(t *testing.T) {
	c := startCluster(t, 1, 1)
	c.ctl("kv", "put", "k", "v")
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the proxy was asked for %s", r.Host)
	}))
	defer proxy.Close()
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")
	for _, p := range []*process{c.stores[0], c.router} {
		p.kill()
		// Go exempts loopback addresses and "localhost" from proxies, but not this spelling.
		p.replaceFlag("--pd", strings.Replace(c.pd.addr, "127.0.0.1", "LOCALHOST", 1))
		p.start()
	}
	c.awaitValue("k", "v")
	c.awaitHealthy()
}
