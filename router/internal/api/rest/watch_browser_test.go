package rest_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// findProgram returns the first of the programs that is installed, or skips the test.
func findProgram(t *testing.T, names ...string) string {
	t.Helper()
	slowtest.Skip(t)
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("needs " + names[0] + ": run scripts/e2e-tools")
	return ""
}

// runProgram runs a program and its children until the test ends, and logs their output if it fails.
func runProgram(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var output strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, 5*time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", cmd.Path, &output)
		}
	})
}

func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// watchPage reports the events of its EventSource in order.
const watchPage = `<!doctype html><script>
const source = new EventSource("/v1/watch?key=k&with_state");
let reported = Promise.resolve();
for (const name of ["reset", "put", "ready", "failure"]) {
  source.addEventListener(name, (e) => {
    const body = JSON.parse(e.data).value ?? name;
    reported = reported.then(() => fetch("/report", { method: "POST", body }));
  });
}
</script>`

// site is the web server of watchPage. It forwards the watch to a router.
type site struct {
	*httptest.Server
	reports chan string

	mu          sync.Mutex
	cancelWatch context.CancelFunc
}

func newSite(t *testing.T, h *livetest.Fixture) *site {
	s := &site{reports: make(chan string, 100)}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: h.Router.HTTPAddr()})
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	mux := http.NewServeMux()
	mux.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, watchPage) })
	mux.HandleFunc("/report", func(_ http.ResponseWriter, r *http.Request) {
		event, _ := io.ReadAll(r.Body)
		s.reports <- string(event)
	})
	mux.HandleFunc("/v1/watch", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		s.mu.Lock()
		s.cancelWatch = cancel
		s.mu.Unlock()
		proxy.ServeHTTP(w, r.WithContext(ctx))
	})
	s.Server = httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s
}

func (s *site) breakWatch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancelWatch()
}

func (s *site) want(t *testing.T, events ...string) {
	t.Helper()
	var got []string
	for range events {
		select {
		case event := <-s.reports:
			got = append(got, event)
		case <-time.After(3 * time.Minute):
			t.Fatalf("the page got only %v of %v", got, events)
		}
	}
	if !slices.Equal(got, events) {
		t.Fatalf("the page got %v, want %v", got, events)
	}
}

// firefoxPreferences turn off all that Firefox fetches or reports by itself. It resolves no name, and
// whatever is left goes to the site as its proxy, which has no such page.
const firefoxPreferences = `
user_pref("network.dns.disabled", true);
user_pref("network.trr.mode", 5);
user_pref("network.proxy.type", 1);
user_pref("network.proxy.http", "127.0.0.1");
user_pref("network.proxy.http_port", %[1]d);
user_pref("network.proxy.ssl", "127.0.0.1");
user_pref("network.proxy.ssl_port", %[1]d);
user_pref("network.proxy.failover_direct", false);
user_pref("network.proxy.allow_bypass", false);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
user_pref("app.update.enabled", false);
user_pref("app.update.auto", false);
user_pref("app.normandy.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("extensions.systemAddon.update.enabled", false);
user_pref("extensions.getAddons.cache.enabled", false);
user_pref("extensions.blocklist.enabled", false);
user_pref("media.gmp-manager.updateEnabled", false);
user_pref("services.settings.server", "data:,#remote-settings-dummy/v1");
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("datareporting.healthreport.uploadEnabled", false);
user_pref("datareporting.usage.uploadEnabled", false);
user_pref("toolkit.telemetry.enabled", false);
user_pref("toolkit.telemetry.unified", false);
user_pref("dom.push.connection.enabled", false);
user_pref("browser.safebrowsing.malware.enabled", false);
user_pref("browser.safebrowsing.phishing.enabled", false);
user_pref("browser.safebrowsing.downloads.enabled", false);
user_pref("browser.safebrowsing.blockedURIs.enabled", false);
user_pref("browser.safebrowsing.provider.mozilla.updateURL", "");
user_pref("browser.region.network.url", "");
user_pref("browser.search.update", false);
user_pref("browser.newtabpage.enabled", false);
user_pref("browser.newtab.preload", false);
user_pref("browser.topsites.contile.enabled", false);
user_pref("browser.aboutwelcome.enabled", false);
user_pref("browser.startup.homepage_override.mstone", "ignore");
user_pref("dom.ipc.processPrelaunch.enabled", false);
`

func TestFirefoxResumesAfterTheLastChange(t *testing.T) {
	firefox := findProgram(t, "firefox-esr", "firefox")
	t.Parallel()
	h := livetest.Open(t, 1, router.Config{})
	s := newSite(t, h)
	profile := t.TempDir()
	writeFile(t, profile, "user.js", fmt.Sprintf(firefoxPreferences, s.Listener.Addr().(*net.TCPAddr).Port))
	cmd := exec.Command(firefox, "--headless", "--no-remote", "--profile", profile, s.URL+"/page")
	cmd.Env = []string{"HOME=" + profile, "TMPDIR=" + profile, "PATH=" + os.Getenv("PATH"), "MOZ_DISABLE_NONLOCAL_CONNECTIONS=1", "MOZ_CRASHREPORTER_DISABLE=1"}
	runProgram(t, cmd)

	s.want(t, "reset", "ready")
	for _, value := range []string{"v1", "v2", "v3"} {
		h.Put(t, "k", value)
		s.want(t, value)
	}
	s.breakWatch()
	h.Put(t, "k", "v4")
	s.want(t, "ready", "v4")

	h.ForgetHistory("k", "v5")
	s.want(t, "failure", "reset", "v5", "ready")
}

// nginxConfig leaves the limits of requests at their defaults.
const nginxConfig = `
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	server {
		listen unix:%s;
		location /v1/watch { proxy_pass http://%s; }
	}
}`

func TestAWatchOfManyShardsResumesThroughNginx(t *testing.T) {
	nginx := findProgram(t, "nginx", "/usr/sbin/nginx")
	t.Parallel()
	h := livetest.Open(t, 1000, router.Config{})
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	runProgram(t, exec.Command(nginx, "-p", dir, "-e", "stderr", "-c", writeFile(t, dir, "nginx.conf", fmt.Sprintf(nginxConfig, socket, h.Router.HTTPAddr()))))
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	waittest.Until(t, "nginx listens", func() bool {
		conn, err := dial(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	})
	proxied := &http.Client{Transport: &http.Transport{DialContext: dial}}

	first := openEventSource(t, proxied, "http://localhost/v1/watch?prefix=k", "")
	first.want("ready", "")
	h.Put(t, "k1", "missed")
	for _, s := range []*eventSource{
		openEventSource(t, proxied, "http://localhost/v1/watch?prefix=k", first.lastID),
		openEventSource(t, proxied, "http://localhost/v1/watch?prefix=k&resume_token="+first.lastID, ""),
	} {
		s.want("ready", "catching_up")
		s.want("put", "missed")
	}
}
