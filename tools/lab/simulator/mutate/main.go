// Command mutate checks that the simulator catches planted bugs. It builds the simulator with
// each patch of a directory, using an overlay, and expects a failure within -seeds. If the
// description of a patch says "Found by TestName in ./package.", that test must fail instead.
// "Found by the seeds with splits." runs the simulator with -splits, and
// "Found by the seeds with transactions." with -transactions.
// A patch marked "Found by miruchaos." runs in a real cluster with -chaos, and is only built
// otherwise. The run fails if a patch does not apply, does not build or is not caught.
// Arguments after the flags select patches by their exact names, without ".patch".
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	r := runner{out: os.Stdout}
	flag.StringVar(&r.patches, "patches", "tools/lab/simulator/mutants", "the `directory` of the patches")
	flag.Uint64Var(&r.seeds, "seeds", 200, "how `many` seeds a mutant may survive")
	flag.StringVar(&r.only, "only", "", "run only the patches whose names begin with one of these comma-separated `prefixes`")
	flag.StringVar(&r.chaos, "chaos", "", "run miruchaos on a real cluster, with the binaries in this `directory`")
	flag.IntVar(&r.rounds, "rounds", 30, "how many `rounds` of miruchaos a mutant may survive")
	flag.Parse()
	r.names = flag.Args()
	if err := r.run(); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
