package tracing

import (
	"log/slog"
	"testing"
	"unsafe"

	"github.com/prometheus/client_golang/prometheus"
)

const sampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// open returns a tracer that does not run, and so dials nothing.
func open(t *testing.T, endpoint string) (*Tracer, *prometheus.Registry) {
	t.Helper()
	registry := prometheus.NewRegistry()
	tracer, err := New(Config{Endpoint: endpoint, Log: slog.New(slog.DiscardHandler), Metrics: registry})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracer.Close)
	return tracer, registry
}

func TestWithoutAnEndpointNothingIsOpenedOrAllocated(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector.invalid:4317")
	tracer, _ := open(t, "")
	if tracer != nil {
		t.Fatal("a variable has turned tracing on")
	}
	ctx := t.Context()
	got := testing.AllocsPerRun(100, func() {
		span := tracer.From(With(ctx, tracer.Start(sampled, "get")))
		span.AddAttempt(Attempt{})
		span.End("")
	})
	if got != 0 {
		t.Errorf("a call takes %v allocations", got)
	}
}

func TestOnlyAValidSampledParentIsContinued(t *testing.T) {
	tracer, _ := open(t, "collector.invalid:4317")
	for parent, want := range map[string]bool{
		sampled: true, sampled[:53] + "00": false, sampled[:40]: false, "": false, "\xff": false,
		"00-00000000000000000000000000000000-b7ad6b7169203331-01": false,
	} {
		if got := tracer.Start(parent, "get") != nil; got != want {
			t.Errorf("%q is continued: %v", parent, got)
		}
	}
}

func TestAFullQueueDropsAndCounts(t *testing.T) {
	tracer, registry := open(t, "collector.invalid:4317")
	for range maxQueuedSpans + 7 {
		tracer.Start(sampled, "get").End("")
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	dropped := map[string]float64{}
	for _, m := range families[0].Metric {
		dropped[m.Label[0].GetValue()] = m.Counter.GetValue()
	}
	if dropped["queue_full"] != 7 {
		t.Errorf("the drops are %v, want 7 for a full queue", dropped)
	}
	if bytes := cap(tracer.queue) * int(unsafe.Sizeof(record{})); bytes > 3<<20 {
		t.Errorf("the queue takes %d bytes", bytes)
	}
}

func TestTheVariablesOfOpenTelemetryDescribeTheRouter(t *testing.T) {
	for _, c := range []struct{ name, attributes, wantName, wantStage string }{
		{"", "", "miruvor-router", ""},
		{"", "service.name=kv, stage=pre%20prod", "kv", "pre prod"},
		{"cache", "service.name=kv", "cache", ""},
		{"cache", "broken,stage=%ff", "cache", "\uFFFD"},
	} {
		t.Setenv("OTEL_SERVICE_NAME", c.name)
		t.Setenv("OTEL_RESOURCE_ATTRIBUTES", c.attributes)
		got := map[string]string{}
		for _, a := range describeRouter(t.Context(), "r:1", slog.New(slog.DiscardHandler)).Attributes {
			got[a.Key] = a.Value.GetStringValue()
		}
		if got["service.name"] != c.wantName || got["stage"] != c.wantStage || got["service.instance.id"] != "r:1" {
			t.Errorf("%+v gives %v", c, got)
		}
	}
}
