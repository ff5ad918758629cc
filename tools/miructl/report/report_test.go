package report

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARouterIsEnoughToReadAStore(t *testing.T) {
	pages, err := telemetry.Listen("127.0.0.1:0", telemetry.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer pages.Close(t.Context())
	router, server, l := &fakeRouter{store: listen(t).Addr().String(), pages: pages.Pages()}, grpc.NewServer(), listen(t)
	pdpb.RegisterDiscoveryServer(server, router)
	diagpb.RegisterDiagnosticsServer(server, router)
	go server.Serve(l)
	defer server.Stop()

	s := write(t.Context(), t, Config{Endpoints: []string{l.Addr().String()}}, "store 7 at "+router.store+": ready", "Health: unknown")
	if len(s.Processes) != 1 || len(s.Processes[0].Missing) > 0 || s.Complete() {
		t.Errorf("%+v", s)
	}
}

// fakeRouter has no placement driver, and one store that only it can reach.
type fakeRouter struct {
	pdpb.UnimplementedDiscoveryServer
	diagpb.UnimplementedDiagnosticsServer
	store string
	pages *telemetry.Pages
}

func (*fakeRouter) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	return &pdpb.DiscoverResponse{Cluster: 1}, nil
}

func (r *fakeRouter) ListKnownStores(context.Context, *diagpb.ListKnownStoresRequest) (*diagpb.ListKnownStoresResponse, error) {
	return &diagpb.ListKnownStoresResponse{Addrs: map[uint64]string{2: r.store, 7: r.store}}, nil
}

func (r *fakeRouter) GetPage(ctx context.Context, req *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error) {
	if req.Process != r.store {
		return nil, errors.New("no such process")
	}
	return r.pages.Read(ctx, req)
}

func TestFrozenProcessesEndInATimeout(t *testing.T) {
	c := Config{Endpoints: []string{listen(t).Addr().String()}, MetricsAddrs: []string{listen(t).Addr().String()}, ContactTimeout: 20 * time.Millisecond}
	write(t.Context(), t, c, string(errNoEndpoint), "main port: "+string(errTimeout), "metrics port: "+string(errTimeout))
}

func TestBadAnswersAreNamedAndNotCopied(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/version":
			fmt.Fprintln(w, version.String("miruvor-pd")+"\n"+marker)
		case "/flags":
			http.Error(w, marker, http.StatusInternalServerError)
		case "/debug/pprof/heap":
			http.Error(w, marker, http.StatusForbidden)
		case "/metrics":
			for r.Context().Err() == nil {
				w.Write(make([]byte, 1<<16))
			}
		case "/debug/pprof/profile":
			interrupt()
		default:
			fmt.Fprintln(w, marker)
		}
	})
	write(ctx, t, Config{MetricsAddrs: []string{addr}, CPUProfile: time.Second},
		"/version.txt", string(errUnexpected), string(errLocalOnly), string(errTooLarge), string(errMalformed), string(errStopped))
}

func TestAnotherProgramAtAMetricsPortIsNotRead(t *testing.T) {
	addr := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, marker, 1) })
	write(t.Context(), t, Config{MetricsAddrs: []string{addr}}, string(errMalformed))
}

func TestAnArchiveIsBoundedAndReportsAFailedWrite(t *testing.T) {
	r, w := io.Pipe()
	r.Close()
	a := newArchive(w, time.Now())
	a.left = 3
	if first, second := a.add("a", []byte("12")), a.add("b", []byte("12")); first != nil || second != errArchiveFull {
		t.Errorf("%v, %v", first, second)
	}
	if err := a.finish(Summary{}); !errors.Is(err, io.ErrClosedPipe) {
		t.Error(err)
	}
}

func TestTheMetricsPortIsOnTheMachineOfItsProcess(t *testing.T) {
	for p, want := range map[process]string{
		{addr: "a:1", metricsAddr: "[::]:2"}:      "a:2",
		{addr: "a:1", metricsAddr: "127.0.0.1:2"}: "a:2",
		{addr: "a:1", metricsAddr: "b:2"}:         "b:2",
		{addr: "[fd00::1]:7510"}:                  "[fd00::1]:7513",
		{addr: "a:1"}:                             "",
	} {
		if got := p.metricsPort(); got != want {
			t.Errorf("%+v: %q, want %q", p, got, want)
		}
	}
}

// write expects an archive that has the texts, and not the marker.
func write(ctx context.Context, t *testing.T, c Config, texts ...string) Summary {
	t.Helper()
	c.ContactTimeout, c.Timeout, c.Progress = cmp.Or(c.ContactTimeout, time.Minute), time.Minute, func(string) {}
	var out bytes.Buffer
	s, err := Write(ctx, &out, c)
	if err != nil {
		t.Fatal(err)
	}
	all := gunzip(t, out.Bytes())
	if strings.Contains(all, marker) {
		t.Error("the archive has the marker")
	}
	for _, text := range texts {
		if !strings.Contains(all, text) {
			t.Errorf("the archive lacks %q: %+v", text, s)
		}
	}
	return s
}

// listen opens a port that answers nothing, like that of a frozen process.
func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func serve(t *testing.T, handler http.HandlerFunc) (addr string) {
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}
