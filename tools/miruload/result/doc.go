// Package result defines benchmark results and their files. Each file carries a format version, and a file in a newer
// format is rejected.
//
// The name of a field gives its unit: microseconds, bytes, operations per second. The main figure is the CPU time per
// operation, in microseconds. It includes the user and system time of all server processes. That figure is stable
// even when the throughput is noisy.
package result
