package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/version"
)

// Options configures a Server. With the zero value, the server exports only the standard metrics and always reports
// the process as ready.
type Options struct {
	// Registry holds the metrics. The server adds the metrics of the Go runtime and of the process. If Registry is
	// nil, the server creates a registry.
	Registry *prometheus.Registry
	// Ready returns nil if the process is ready to serve, and otherwise an error that says why not. It is called for
	// each request to /readyz, from any goroutine.
	Ready func() error
	// Log receives connection errors. Nil discards them.
	Log   *slog.Logger
	Reach Reach
	// TLS holds the process's TLS settings. They do not apply to the metrics port, which is never encrypted. The
	// server uses them for two other purposes:
	//   - It exports the expiry of the certificates as a metric.
	//   - It authorizes the callers of Pages, the gRPC service that offers /metrics and the other HTTP pages.
	TLS tlsconfig.Files
	// Listen, if not nil, opens the listeners on a simulated network instead of TCP.
	Listen listen.Func
}

func (o Options) withDefaults() Options {
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	if o.Ready == nil {
		o.Ready = func() error { return nil }
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

// Server answers /metrics, /healthz, /readyz, /version, /flags and /debug/pprof/.
type Server struct {
	listeners []net.Listener
	http      *http.Server
	pages     *Pages
}

// Listen opens the port and returns its Server. No request is answered until Serve is called.
func Listen(addr string, o Options) (*Server, error) {
	o = o.withDefaults()
	if err := registerRuntime(o.Registry, o.TLS); err != nil {
		return nil, err
	}
	listeners, err := openListeners(addr, o)
	if err != nil {
		return nil, err
	}
	return &Server{
		listeners: listeners,
		pages:     newPages(o, listeners[0].Addr().String()),
		http: &http.Server{
			Handler:           newMux(o),
			ReadHeaderTimeout: 5 * time.Second,
			IdleTimeout:       time.Minute,
			ErrorLog:          slog.NewLogLogger(o.Log.Handler(), slog.LevelWarn),
		},
	}, nil
}

// Addr is where the server listens, with the port that the system chose if
// the address asked for port 0.
func (s *Server) Addr() string { return s.listeners[0].Addr().String() }

// Pages returns a gRPC service that offers this server's HTTP pages on the main port of the process.
func (s *Server) Pages() *Pages { return s.pages }

// Serve serves HTTP requests until Close is called, and then returns nil.
func (s *Server) Serve() error {
	ended := make(chan error, len(s.listeners))
	for _, l := range s.listeners {
		go func() { ended <- s.http.Serve(l) }()
	}
	err := <-ended
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve metrics on %s: %w", s.Addr(), err)
}

// Close stops the server, and waits for running requests to finish. If ctx ends first, Close aborts them.
func (s *Server) Close(ctx context.Context) error {
	if err := s.http.Shutdown(ctx); err == nil {
		// Close the listeners here, because http.Server does not know them if Serve was never called.
		for _, l := range s.listeners {
			_ = l.Close()
		}
		return nil
	}
	return s.http.Close()
}

// revisionVariable holds a text by which a deployment tool identifies what it has started. /readyz returns it in the
// header Miruvor-Revision. The Helm chart's preflight job learns from it which pods an upgrade would restart.
const revisionVariable = "MIRUVOR_REVISION"

func newMux(o Options) *http.ServeMux {
	revision := os.Getenv(revisionVariable)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(o.Registry, promhttp.HandlerOpts{Registry: o.Registry}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if revision != "" {
			w.Header().Set("Miruvor-Revision", revision)
		}
		if err := o.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, version.String(filepath.Base(os.Args[0])))
	})
	mux.HandleFunc("GET /flags", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, cmp.Or(o.Reach.PublicFlags, "{}"))
	})
	mux.HandleFunc("/debug/pprof/", o.Reach.guardProfile(pprof.Index))
	mux.HandleFunc("/debug/pprof/cmdline", o.Reach.guardProfile(pprof.Cmdline))
	mux.HandleFunc("/debug/pprof/profile", o.Reach.guardProfile(pprof.Profile))
	mux.HandleFunc("/debug/pprof/symbol", o.Reach.guardProfile(pprof.Symbol))
	mux.HandleFunc("/debug/pprof/trace", o.Reach.guardProfile(pprof.Trace))
	return mux
}

// registerRuntime adds the metrics that every process has. A registry that
// holds them already is left as it is.
func registerRuntime(r *prometheus.Registry, files tlsconfig.Files) error {
	build := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "miruvor_build_info",
		Help:        "Always 1; the labels say what was built.",
		ConstLabels: prometheus.Labels{"version": version.Release(), "commit": version.Commit()},
	}, func() float64 { return 1 })
	for _, c := range []prometheus.Collector{
		build,
		certificates{files},
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	} {
		var already prometheus.AlreadyRegisteredError
		if err := r.Register(c); err != nil && !errors.As(err, &already) {
			return fmt.Errorf("register the metrics of the process: %w", err)
		}
	}
	return nil
}
