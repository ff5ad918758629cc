// Package telemetry provides structured logs (log.go) and the HTTP server for metrics, health, readiness, version,
// flags and profiles (server.go). pages.go serves the same pages over gRPC.
//
// The package owns no metric and no state. A process passes in the registry that holds its metrics, and a function
// that reports whether the process is ready.
package telemetry
