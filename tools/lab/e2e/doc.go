// Package e2e tests the built binaries. It starts clusters of real processes on this
// machine, uses them through miructl and client libraries, and injects faults.
//
// A new test is named TestEndToEnd... and usually begins with startCluster. Helpers:
//
//	cluster_test.go  starting, stopping and killing processes
//	miructl_test.go  running miructl and parsing its output
//	records_test.go  input: Debian's largest word list, and long keys
//	proxy_test.go    a proxy that keeps breaking connections
//
// A test that takes over about 15 s of CPU calls skipIfShort, unless nothing shorter covers its feature.
//
// Each test cleans up its own processes and directories. make e2e builds the binaries
// and runs the tests, which read these variables:
//
//	MIRUVOR_BIN=DIR  the binaries; tests that need them skip without it
//	GRPCURL=FILE     the grpcurl binary
//	BUF=FILE         the buf binary, for the page on gRPC
//	E2E_FULL=1       load the whole word list instead of 20,000 records
//	E2E_SCENARIOS=1  also run the slow scenarios
//
// The tests talk to the cluster over its network protocols and import no service.
package e2e
