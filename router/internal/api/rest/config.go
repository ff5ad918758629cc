package rest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// KV is this package's interface to the router. Every failure carries a kvpb.ErrorDetail.
type KV interface {
	// Do runs one get, put, delete, increment or transaction.
	Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error)
	BatchGet(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error)
	BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error)
	Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error)
	// Records streams the records of a scan to send. An error from send ends the scan.
	Records(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error
}

// Config configures a Server.
//
// The daemon derives MaxClients and MaxBodyBytes from --memory (internal/process/memory/router.go), so
// their defaults here apply only to other callers.
type Config struct {
	// KV executes the requests. Required.
	KV KV
	// Watch is watch.Hub.Watch. Nil: watches are refused.
	Watch func(context.Context, *kvpb.WatchRequest, watch.Sink) error
	// Guard identifies callers. Nil: there are no users.
	Guard *guard.Guard
	// Connections lists the connections for operators. It may be nil.
	Connections *load.Connections
	// Tracer continues the traces of clients. It may be nil.
	Tracer *tracing.Tracer
	// Console returns the handler of ConsolePath. Nil: there is no console.
	Console func(Host) http.Handler
	// Hosts are the names that requests may have in their Host header. Empty: any.
	Hosts Hosts
	// TLS secures connections; nil: they are not encrypted.
	TLS *tls.Config
	// DefaultTimeout bounds a request that names no timeout: 10 s. A scan may
	// take as long as its client goes on reading.
	DefaultTimeout time.Duration
	// HeaderTimeout bounds reading the headers (5 s), ReadTimeout the whole request (1 min),
	// WriteTimeout sending a response or a part of a scan (30 s), and IdleTimeout the time between
	// requests (2 min).
	HeaderTimeout, ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	// BodyTimeout bounds the wait for the next 64 KiB of a body: 5 s.
	BodyTimeout time.Duration
	// MaxClients bounds the connections: 10,000. A further one is answered BUSY
	// and closed.
	MaxClients int
	// MaxHeaderBytes bounds the head of a request: 128 KiB. The longest resume token of a
	// watch takes 86 KiB, and its start and end 24 KiB when all their bytes are escaped.
	MaxHeaderBytes int
	// MaxValueBytes bounds the body of a put: 4 MiB.
	MaxValueBytes int64
	// MaxBatchBytes bounds the body of a batch: 12 MiB, so that 8 MiB of values
	// fit in base64.
	MaxBatchBytes int64
	// MaxBodyBytes bounds all request bodies and unsent values together: 256 MiB. Beyond it
	// requests fail with BUSY.
	MaxBodyBytes int64
	// Memory makes the server's memory budgets count towards the router's overall memory limit. It may be zero.
	Memory memory.Accounts
	// Metrics receives request and connection metrics. It may be nil.
	Metrics prometheus.Registerer
	// Log receives connection errors. It may be nil.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.DefaultTimeout = cmp.Or(c.DefaultTimeout, 10*time.Second)
	c.HeaderTimeout = cmp.Or(c.HeaderTimeout, 5*time.Second)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, time.Minute)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 30*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, 2*time.Minute)
	c.BodyTimeout = cmp.Or(c.BodyTimeout, 5*time.Second)
	c.MaxClients = cmp.Or(c.MaxClients, 10_000)
	c.MaxHeaderBytes = cmp.Or(c.MaxHeaderBytes, 128<<10)
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, 4<<20)
	c.MaxBatchBytes = cmp.Or(c.MaxBatchBytes, 12<<20)
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 256<<20)
	if c.Watch == nil {
		c.Watch = func(context.Context, *kvpb.WatchRequest, watch.Sink) error {
			return kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED, "this server serves no watches")
		}
	}
	if c.Guard == nil {
		c.Guard = guard.Open()
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.KV == nil:
		return errors.New("rest: Config.KV is required")
	case c.MaxBodyBytes < max(c.MaxValueBytes, c.MaxBatchBytes):
		return errors.New("rest: the bodies of all requests must have room for one")
	case c.MaxClients < 1:
		return fmt.Errorf("--http-max-clients is %d: give a positive number", c.MaxClients)
	case c.BodyTimeout < 0 || c.DefaultTimeout < 0 || c.HeaderTimeout < 0 || c.ReadTimeout < 0 || c.WriteTimeout < 0 || c.IdleTimeout < 0:
		return errors.New("rest: a timeout is negative")
	}
	return nil
}
