// Miruload puts load on a Miruvor cluster, or on other systems for comparison, and measures throughput, latency and
// CPU time. See docs/internals/benchmarks.md, which also shows how to add a benchmark.
package main

import (
	"context"
	"os"

	"github.com/miruvor/miruvor/tools/miruload/cli"
)

func main() {
	os.Exit(cli.Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
}
