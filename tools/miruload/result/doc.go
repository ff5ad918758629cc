// Package result defines benchmark results and their files. Each file carries a format version, and a version above
// the constant Format is rejected.
//
// Units are in the names: microseconds, bytes, operations per second. The main figure is CPU microseconds per
// operation, user and system, summed over all server processes. That figure is stable even when the throughput is
// noisy.
package result
