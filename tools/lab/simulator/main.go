// Command simulator runs stores under faults in virtual time, seed by seed, and checks what
// their clients see. See package sim.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/tools/lab/simulator/sim"
)

func main() {
	c := sim.Campaign{Out: os.Stdout}
	flag.Uint64Var(&c.From, "from", 1, "the first `seed`")
	fresh := flag.Bool("fresh", false, "start at a random seed instead of -from")
	flag.Uint64Var(&c.Seeds, "seeds", 200, "how `many` seeds to run")
	flag.IntVar(&c.MaxFailures, "failures", 20, "stop when this `many` seeds have failed")
	flag.BoolVar(&c.Splits, "splits", false, "run only seeds in which shards split")
	flag.BoolVar(&c.Transactions, "transactions", false, "run only seeds with transactions over shards")
	flag.BoolVar(&c.Collections, "collections", false, "run only seeds with collections")
	flag.BoolVar(&c.Schedulers, "schedulers", false, "run only seeds with the real schedulers")
	flag.BoolVar(&c.Etcd, "etcd", false, "run only seeds with an etcd")
	flag.BoolVar(&c.Majority, "majority", false, "run only seeds with the default durability, also beside one of the other kinds")
	flag.BoolVar(&c.Verbose, "v", false, "print a line for each seed")
	flag.BoolVar(&c.Trace, "trace", false, "print every event")
	flag.StringVar(&c.Dir, "dir", "/dev/shm", "where the stores keep their logs: a `directory` in memory")
	showVersion := flag.Bool("version", false, "print the release and commit")
	flag.Parse()
	if *showVersion {
		fmt.Fprintln(c.Out, version.String("simulator"))
		return
	}
	if *fresh {
		c.From = rand.Uint64N(1 << 48)
		fmt.Fprintf(c.Out, "seeds from %d\n", c.From)
	}
	// A run keeps a few MiB live but allocates hundreds. At the default setting, garbage collection takes a fifth of
	// its time.
	debug.SetGCPercent(1000)
	threshold.UseTiny()
	if err := c.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "simulator:", err)
		os.Exit(1)
	}
}
