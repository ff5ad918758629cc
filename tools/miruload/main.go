// Miruload puts load on a Miruvor cluster, or on other systems for comparison, and measures what the load costs. See
// docs/internals/benchmarks.md. That page also shows how to add a study.
package main

import (
	"context"
	"os"

	"github.com/miruvor/miruvor/tools/miruload/cli"
)

func main() {
	os.Exit(cli.Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
}
