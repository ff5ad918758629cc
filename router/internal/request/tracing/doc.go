// Package tracing continues the sampled traces of clients, and sends the router's spans to an
// OpenTelemetry collector.
//
// A listener starts the span of a call and puts it into the context. The dispatcher adds the waits
// and the attempts. A span that has ended goes into a bounded queue, which Tracer.Run empties, so
// no request waits for the collector. Spans hold no keys, values or error messages.
//
// A nil Tracer and a nil Span do nothing and allocate nothing. The package does not use
// OpenTelemetry's SDK, whose queue reports no drops to our metrics.
package tracing
