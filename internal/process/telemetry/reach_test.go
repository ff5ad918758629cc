package telemetry

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRemoteClientsGetMetricsButNoProfiles(t *testing.T) {
	status := func(reach Reach, client, page string) int {
		w, req := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, page, nil)
		req.RemoteAddr = client
		newMux(Options{Reach: reach}.withDefaults()).ServeHTTP(w, req)
		return w.Code
	}
	const remote = "192.0.2.1:1"
	for _, page := range []string{"", "heap", "cmdline", "profile", "symbol", "trace"} {
		if got := status(Reach{}, remote, "/debug/pprof/"+page); got != http.StatusForbidden {
			t.Errorf("the profile %q: status %d", page, got)
		}
	}
	for what, got := range map[string]int{
		"metrics":           status(Reach{}, remote, "/metrics"),
		"IPv6 loopback":     status(Reach{}, "[::1]:1", "/debug/pprof/"),
		"--remote-profiles": status(Reach{RemoteProfiles: true}, remote, "/debug/pprof/"),
	} {
		if got != http.StatusOK {
			t.Errorf("%s: status %d", what, got)
		}
	}
}

func TestOneOfHostAndLoopbackIsEnough(t *testing.T) {
	o := Options{Reach: Reach{AlsoLoopback: true}}.withDefaults()
	local, err := openListeners("127.0.0.1:0", o)
	if err != nil {
		t.Fatal(err)
	}
	expect := func(host string, want int) {
		t.Helper()
		listeners, err := openListeners(strings.Replace(local[0].Addr().String(), "127.0.0.1", host, 1), o)
		for _, l := range listeners {
			t.Cleanup(func() { l.Close() })
		}
		if len(listeners) != want || (err != nil) != (want == 0) {
			t.Fatalf("%s: %d listeners, want %d: %v", host, len(listeners), want, err)
		}
	}
	expect("127.0.0.2", 1)
	expect("127.0.0.2", 0)
	local[0].Close()
	expect("127.0.0.3", 2)
}
