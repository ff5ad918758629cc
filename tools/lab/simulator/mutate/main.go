// Command mutate checks that the simulator catches deliberately planted bugs. Each bug is a patch file. For each
// patch in a directory, mutate builds the patched simulator with go build -overlay. The simulator must then fail
// within the number of seeds that -seeds gives.
//
// A line in the patch's description can choose another check:
//
//   - "Found by TestName in ./package.": that Go test must fail instead.
//   - "Found by the seeds with splits.": the simulator runs with -splits. The same works for transactions,
//     collections and schedulers.
//   - "Found by miruchaos.": the bug must show in a real cluster. Without the flag -chaos, the patch is only built.
//   - "Reported as `EXPRESSION`.": what miruchaos must say. Any other violation, such as a timeout, does not count.
//
// mutate fails if a patch does not apply, does not build or is not caught. Arguments after the flags select patches
// by their exact names, without ".patch".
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
	plant := flag.Bool("plant", false, "only apply the named patches to the checkout")
	flag.Parse()
	r.names = flag.Args()
	run := r.run
	if *plant {
		run = r.plant
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}
