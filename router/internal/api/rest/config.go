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

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/request/tracing"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// KV executes the reads and writes that the HTTP handlers have parsed. Every error that it returns carries a
// kvpb.ErrorDetail.
type KV interface {
	// Do runs one get, put, delete, increment or transaction.
	Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error)
	BatchGet(ctx context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error)
	BatchWrite(ctx context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error)
	Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error)
	// Records runs a scan, and passes the records to the callback in batches. An error from the callback ends the
	// scan.
	Records(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error
}

// Config configures a Server.
//
// A router that is started from the command line computes MaxClients and MaxBodyBytes from --memory (see
// internal/process/memory/router.go). It does not use the defaults given below for those two fields.
type Config struct {
	// Port has these defaults: no authentication, and 10,000 connections.
	calls.Port

	// KV executes the requests. Required.
	KV KV
	// GetRange runs a get whose value is only the bytes first to last of a string. It may be nil.
	GetRange func(ctx context.Context, get *kvpb.GetRequest, first, last int64) (*kvpb.GetResponse, error)
	// Watch runs one watch, and sends the changes of the watched keys to the sink. If it is nil, watches are refused.
	Watch func(context.Context, *kvpb.WatchRequest, watch.Sink) error
	// Tracer adds the router's spans to the OpenTelemetry traces that clients have started. It may be nil.
	Tracer *tracing.Tracer
	// Console returns the handler of the paths under ConsolePath. If it is nil, there is no console.
	Console func(Host) http.Handler
	// CheckHost refuses a Host header. Nil allows every name.
	CheckHost func(header string) *kvpb.ErrorDetail
	// TLS secures the connections. If it is nil, they are not encrypted.
	TLS *tls.Config
	// DefaultTimeout bounds a request that names no timeout. Default 10 s. It does not bound a whole scan, which may
	// run for as long as its client keeps reading.
	DefaultTimeout time.Duration
	// HeaderTimeout and the other fields on this line bound the phases of a connection:
	//   - HeaderTimeout bounds reading the headers. Default 5 s.
	//   - ReadTimeout bounds reading the whole request. Default 1 min.
	//   - WriteTimeout bounds sending a response, or a part of a scan. Default 30 s.
	//   - IdleTimeout bounds the time between requests. Default 2 min.
	HeaderTimeout, ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	// BodyTimeout bounds the wait for the next 64 KiB of a body. Default 5 s.
	BodyTimeout time.Duration
	// MaxHeaderBytes bounds the request line and headers. The default of 128 KiB leaves room for the longest URL,
	// which is that of a watch. Such a URL can hold a resume token of 86 KiB, and 24 KiB of percent-encoded keys.
	MaxHeaderBytes int
	// MaxValueBytes bounds the body of a put. Default 4 MiB.
	MaxValueBytes int64
	// MaxBatchBytes bounds the body of a batch. The default of 12 MiB has room for 8 MiB of values in base64.
	MaxBatchBytes int64
	// MaxBodyBytes bounds the total memory of all request bodies, and of the values in responses that are not sent
	// yet. Default 256 MiB. Beyond this limit, requests fail with BUSY.
	MaxBodyBytes int64
	// Metrics receives request and connection metrics. It may be nil.
	Metrics prometheus.Registerer
	// Log receives connection errors. It may be nil.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Protocol = protocol.HTTP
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
