package telemetry_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/telemetry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestEveryPageAnswers(t *testing.T) {
	registry := prometheus.NewRegistry()
	count := prometheus.NewCounter(prometheus.CounterOpts{Name: "miruvor_test_total", Help: "For the test."})
	registry.MustRegister(count)
	count.Add(7)
	s := serve(t, telemetry.Options{Registry: registry})

	for page, want := range map[string]string{
		"/metrics":             "miruvor_test_total 7",
		"/healthz":             "ok",
		"/readyz":              "ready",
		"/version":             "commit",
		"/debug/pprof/":        "goroutine",
		"/debug/pprof/cmdline": "telemetry",
	} {
		code, body := s.get(t, page)
		if code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: status %d, and the body does not hold %q", page, code, want)
		}
	}
	for _, metric := range []string{"go_goroutines", "process_open_fds", "miruvor_build_info{"} {
		if _, body := s.get(t, "/metrics"); !strings.Contains(body, metric) {
			t.Errorf("/metrics lacks %s", metric)
		}
	}
}

func TestReadinessFollowsTheProcess(t *testing.T) {
	var reason atomic.Pointer[error]
	s := serve(t, telemetry.Options{Ready: func() error {
		if p := reason.Load(); p != nil {
			return *p
		}
		return nil
	}})

	if code, _ := s.get(t, "/readyz"); code != http.StatusOK {
		t.Errorf("a ready process answers %d", code)
	}
	why := errors.New("no routes yet: no placement driver answers")
	reason.Store(&why)
	code, body := s.get(t, "/readyz")
	if code != http.StatusServiceUnavailable || !strings.Contains(body, why.Error()) {
		t.Errorf("a process that is not ready answers %d %q", code, body)
	}
	if code, _ := s.get(t, "/healthz"); code != http.StatusOK {
		t.Errorf("a process that is alive but not ready is called unhealthy: %d", code)
	}
}

func TestReadinessNamesTheRevisionEvenIfItFails(t *testing.T) {
	t.Setenv("MIRUVOR_REVISION", "5eed")
	s := serve(t, telemetry.Options{Ready: func() error { return errors.New("starting") }})
	resp, err := s.client.Get("http://" + s.server.Addr() + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got := resp.Header.Get("Miruvor-Revision"); got != "5eed" {
		t.Errorf("the revision is %q", got)
	}
}

func TestTwoServersMayShareARegistry(t *testing.T) {
	registry := prometheus.NewRegistry()
	serve(t, telemetry.Options{Registry: registry})
	serve(t, telemetry.Options{Registry: registry})
}

func TestCloseFreesThePortEvenIfNothingWasServed(t *testing.T) {
	ports, err := listen.FreePorts(1) // Another process could take an ephemeral port once it is closed.
	if err != nil {
		t.Fatal(err)
	}
	s, err := telemetry.Listen(fmt.Sprint("127.0.0.1:", ports[0]), telemetry.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", s.Addr())
	if err != nil {
		t.Fatalf("the port is still held: %v", err)
	}
	l.Close()
}

func TestPortInUseIsReported(t *testing.T) {
	s := serve(t, telemetry.Options{})
	_, err := telemetry.Listen(s.server.Addr(), telemetry.Options{})
	if err == nil || !strings.Contains(err.Error(), s.server.Addr()) || !strings.Contains(err.Error(), "--metrics-addr") {
		t.Errorf("a taken port gives %v", err)
	}
}

func TestLoggerKeepsLevelAndFormat(t *testing.T) {
	var out bytes.Buffer
	log, err := telemetry.NewLogger(&out, "warn", "json")
	if err != nil {
		t.Fatal(err)
	}
	log.Info("quiet")
	log.Warn("loud", slog.Int("shard", 17))
	if got := out.String(); strings.Contains(got, "quiet") || !strings.Contains(got, `"shard":17`) {
		t.Errorf("logged %q", got)
	}
}

func TestLoggerRefusesUnknownSettings(t *testing.T) {
	for _, c := range [][2]string{{"loud", "text"}, {"info", "xml"}} {
		if _, err := telemetry.NewLogger(io.Discard, c[0], c[1]); err == nil || !strings.Contains(err.Error(), "choose") {
			t.Errorf("level %q, format %q: %v", c[0], c[1], err)
		}
	}
}

type running struct {
	server *telemetry.Server
	client *http.Client
}

// serve runs a server for the length of the test.
func serve(t *testing.T, o telemetry.Options) running {
	t.Helper()
	s, err := telemetry.Listen("127.0.0.1:0", o)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	client := &http.Client{Transport: &http.Transport{}}
	t.Cleanup(func() {
		client.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return running{s, client}
}

func (r running) get(t *testing.T, page string) (int, string) {
	t.Helper()
	resp, err := r.client.Get("http://" + r.server.Addr() + page)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}
