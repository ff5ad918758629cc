package coord_test

import (
	"slices"
	"testing"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

func TestRenewalsAreOutsideTheTraceThatTookTheClaim(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f, spans := open(t, client.Options{}), tracetest.NewSpanRecorder()
		otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
		defer otel.SetTracerProvider(noop.NewTracerProvider())
		ctx, request := otel.Tracer("test").Start(t.Context(), "request")
		claim, err := coord.Register(ctx, f.kv, "k", nil, coord.Options{})
		f.must(err)
		defer claim.Release(t.Context())

		waittest.Until(t, "a renewal", func() bool {
			record, _, _ := f.kv.Get(t.Context(), []byte("k"))
			return record.Version > claim.Fence()
		})
		var joined []string
		for _, span := range spans.Started() {
			if span.Parent().Equal(request.SpanContext()) {
				joined = append(joined, span.Name())
			}
		}
		if !slices.Equal(joined, []string{"put"}) {
			t.Errorf("the trace has the calls %q", joined)
		}
	})
}
