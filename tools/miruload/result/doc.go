// Package result defines benchmark results and their files. Files carry a format version;
// newer versions are rejected.
//
// Units are in the names: microseconds, bytes, operations per second. The
// figure that counts is CPU microseconds per operation, user and system, summed
// over all server processes: it is stable where throughput is noise.
package result
