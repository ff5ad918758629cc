// Miruload puts load on a Miruvor cluster, or on its peers, and measures what
// it costs. See docs/internals/benchmarks.md. A new study is a package in studies, which package
// runner gives its clusters, rounds and report, and a verb in cli.
package main

import (
	"context"
	"os"

	"github.com/miruvor/miruvor/tools/miruload/cli"
)

func main() {
	os.Exit(cli.Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
}
