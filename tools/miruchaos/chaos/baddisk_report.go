package chaos

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
)

type diskResult struct {
	diskCase
	round  int
	said   string
	effect string // the first sign that the fault affected the store; empty if there was none
	err    error

	// healing is how long the cluster took until each shard had three good replicas again. It is the longer of two
	// measurements: one after the fault, and one after the test has restarted the damaged store.
	healing                    time.Duration
	outage                     time.Duration // the longest time for which the test's availability checks kept failing
	restarts                   int           // how often the supervisor restarted the store
	newStoreID, needsPerson    bool
	writes                     int
	stopsAllowed, stopsRefused int
}

func (r *diskResult) String() string {
	end := fmt.Sprintf("healed in %.1f s", r.healing.Seconds())
	switch {
	case r.err != nil:
		end = "FAILED: " + r.err.Error()
	case r.needsPerson:
		end = "needs an administrator"
	case r.newStoreID:
		end += " as a new store"
	}
	return fmt.Sprintf("%s: %s; %s; %s; requests waited up to %.1f s; %s",
		r.name(), r.said, cmp.Or(r.effect, "no effect"), plural.Of(r.restarts, "restart"), r.outage.Seconds(), end)
}

func reportBadDisks(out io.Writer, results []diskResult) error {
	byKind := map[string][]diskResult{}
	var writes, allowed, refused int
	for _, r := range results {
		byKind[r.kind()] = append(byKind[r.kind()], r)
		writes += r.writes
		allowed += r.stopsAllowed
		refused += r.stopsRefused
	}
	kinds := slices.Sorted(maps.Keys(byKind))
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nKIND\tFAULTS\tWITH EFFECT\tHEALED\tAS NEW STORE\tACTION REQUIRED\tFAILED\tMEDIAN HEAL\tMAX HEAL\tMAX RESTARTS\tMAX WAIT")
	for _, kind := range kinds {
		printDiskRow(table, kind, byKind[kind])
	}
	printDiskRow(table, "total", results)
	if err := table.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%s acknowledged; ok-to-stop allowed %s and refused %d\n", plural.Of(writes, "key"), plural.Of(allowed, "stop"), refused)
	return nil
}

func printDiskRow(table io.Writer, name string, results []diskResult) {
	var effects, newStores, manual, failed, restarts int
	var outage time.Duration
	var healings []time.Duration
	for _, r := range results {
		switch {
		case r.err != nil:
			failed++
		case r.needsPerson:
			manual++
		default:
			healings = append(healings, r.healing)
		}
		if r.effect != "" {
			effects++
		}
		if r.newStoreID {
			newStores++
		}
		restarts = max(restarts, r.restarts)
		outage = max(outage, r.outage)
	}
	times := "-\t-"
	if n := len(healings); n > 0 {
		slices.Sort(healings)
		times = fmt.Sprintf("%.1f s\t%.1f s", healings[n/2].Seconds(), healings[n-1].Seconds())
	}
	fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%d\t%.1f s\n",
		name, len(results), effects, len(healings), newStores, manual, failed, times, restarts, outage.Seconds())
}
