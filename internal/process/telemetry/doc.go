// Package telemetry provides structured logs (log.go) and the HTTP server for metrics, health,
// readiness, version, flags and profiles (server.go). pages.go serves the same over gRPC.
//
// It owns no metric and no state. A process registers its metrics in the
// registry it passes in and says by a function whether it is ready.
package telemetry
