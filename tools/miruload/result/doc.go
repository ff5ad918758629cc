// Package result defines benchmark results and their files. Each file carries a format version, and a file in a newer
// format is rejected. Units appear in the fields' names.
//
// The main result is the CPU time per operation, in microseconds, because it is stable even when the throughput is
// noisy. It includes the user and system time of all server processes.
package result
