package tracing

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/dial"
)

// Tracer starts spans and exports them. It is safe for concurrent use.
type Tracer struct {
	conn     *grpc.ClientConn
	exporter otlptrace.Client
	queue    chan record
	log      *slog.Logger

	exported, overflowed, failed prometheus.Counter

	failing bool // the last export failed; owned by Run
}

// New registers the metrics and returns a Tracer, or nil if no endpoint is configured. It does not connect to the
// collector.
func New(c Config) (*Tracer, error) {
	exported := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_router_spans_exported_total", Help: "Spans that the collector at --otlp-endpoint has accepted.",
	})
	dropped := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "miruvor_router_spans_dropped_total", Help: "Spans that were dropped, by cause: queue_full or export_failed.",
	}, []string{"cause"})
	c.Metrics.MustRegister(exported, dropped)
	t := &Tracer{exported: exported, overflowed: dropped.WithLabelValues("queue_full"), failed: dropped.WithLabelValues("export_failed")}
	if c.Endpoint == "" {
		return nil, nil //nolint:nilnil // a nil Tracer is valid
	}
	if err := t.openExporter(c.Endpoint, c.Dial); err != nil {
		return nil, fmt.Errorf("--otlp-endpoint: %w", err)
	}
	t.queue = make(chan record, maxQueuedSpans)
	t.log = c.Log.With("collector", c.Endpoint)
	return t, nil
}

// openExporter creates the exporter with a connection of our own, so that OTEL_* environment variables cannot change
// the address or the TLS settings.
func (t *Tracer) openExporter(endpoint string, connect dial.Func) error {
	addr, secure, err := address.SplitCollector(endpoint)
	if err != nil {
		return err
	}
	creds := insecure.NewCredentials()
	if secure {
		creds = credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS12})
	}
	t.conn, err = dial.GRPC("dns:///"+addr, grpc.WithTransportCredentials(creds), dial.Reconnect(firstReconnectPause, maxReconnectPause), connect.Option())
	if err != nil {
		return err
	}
	t.exporter = otlptracegrpc.NewClient(
		otlptracegrpc.WithGRPCConn(t.conn),
		otlptracegrpc.WithTimeout(exportTimeout),
		otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{Enabled: false}),
	)
	if err := t.exporter.Start(context.Background()); err != nil {
		t.Close()
		return err
	}
	return nil
}

// Run exports spans until ctx ends. The argument "instance" identifies this router in the spans. At the end Run sends
// the remaining spans, but only if the collector is connected.
func (t *Tracer) Run(ctx context.Context, instance string) {
	if t == nil {
		return
	}
	router := describeRouter(ctx, instance, t.log)
	t.conn.Connect()
	exports, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() {
		if t.conn.GetState() == connectivity.Ready {
			time.AfterFunc(flushTimeout, cancel)
		} else {
			cancel()
		}
	})
	for exports.Err() == nil {
		batch := t.nextBatch(ctx)
		if len(batch) == 0 {
			return
		}
		t.export(exports, router, batch)
	}
}

// nextBatch waits for a finished span, and then collects further spans for up to batchDelay. Once ctx has ended, it
// returns the queued spans without waiting.
func (t *Tracer) nextBatch(ctx context.Context) []record {
	var batch []record
	var due <-chan time.Time
	for len(batch) < maxBatchSpans {
		select {
		case r := <-t.queue:
			batch = append(batch, r)
			if due == nil {
				due = time.After(batchDelay)
			}
		case <-due:
			return batch
		case <-ctx.Done():
			for len(batch) < maxBatchSpans && len(t.queue) > 0 {
				batch = append(batch, <-t.queue)
			}
			return batch
		}
	}
	return batch
}

// export sends a batch of spans to the collector, without retries. It logs when exports begin to fail, and when they
// succeed again.
func (t *Tracer) export(ctx context.Context, router *resourcepb.Resource, batch []record) {
	err := t.exporter.UploadTraces(ctx, encode(router, batch))
	if err != nil {
		t.failed.Add(float64(len(batch)))
	} else {
		t.exported.Add(float64(len(batch)))
	}
	switch {
	case err != nil && !t.failing:
		t.log.Warn("dropping spans: check that --otlp-endpoint is the collector's gRPC port, with https:// if it has TLS", "cause", err)
	case err == nil && t.failing:
		t.log.Info("the collector accepts spans again")
	}
	t.failing = err != nil
}

// enqueue queues a span for export, or drops it if the queue is full. It never blocks.
func (t *Tracer) enqueue(r record) {
	select {
	case t.queue <- r:
	default:
		t.overflowed.Inc()
	}
}

// Close closes the connection to the collector.
func (t *Tracer) Close() {
	if t != nil {
		_ = t.conn.Close() // it fails only if closed already
	}
}
