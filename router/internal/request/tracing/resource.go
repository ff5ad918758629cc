package tracing

import (
	"context"
	"log/slog"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"

	"github.com/miruvor/miruvor/internal/version"
)

// describeRouter returns the OpenTelemetry resource that describes this router in all spans. As in OpenTelemetry's
// SDKs, OTEL_RESOURCE_ATTRIBUTES overrides the defaults, and OTEL_SERVICE_NAME overrides both.
func describeRouter(ctx context.Context, instance string, log *slog.Logger) *resourcepb.Resource {
	defaults := resource.WithAttributes(
		attribute.String("service.name", "miruvor-router"),
		attribute.String("service.version", version.Release()),
		attribute.String("service.instance.id", instance),
	)
	merged, err := resource.New(ctx, defaults, resource.WithFromEnv())
	if err != nil {
		log.Warn("ignoring a part of OTEL_RESOURCE_ATTRIBUTES: write it as key=value,key=value", "cause", err)
	}
	// Replace invalid UTF-8. One invalid byte in these attributes would make protobuf refuse to encode any batch.
	valid := func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
	router := &resourcepb.Resource{}
	for _, a := range merged.Attributes() {
		router.Attributes = append(router.Attributes, text(valid(string(a.Key)), valid(a.Value.AsString())))
	}
	return router
}
