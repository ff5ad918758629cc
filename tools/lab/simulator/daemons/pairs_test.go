package daemons

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/pairs"
)

var (
	only    = flag.String("pairs", "", "run the pairs whose names match this `regexp`, such as kill,split or .*")
	from    = flag.Uint64("from", 1, "the first `seed`")
	seeds   = flag.Uint64("seeds", 1, "the `number` of seeds for each pair; 4 cover all choices of victims")
	logDir  = flag.String("logs", "", "`directory` for the logs of the cases that fail (default: print them)")
	caseDir = flag.String("case-dir", "", "run one case in this process, with its volumes in this `directory`")
)

// caseTimeout is real time. Virtual time stops for good if a goroutine waits for a mutex whose holder sleeps.
const caseTimeout = time.Minute

// These pairs have tests of their own.
const (
	volumesReturn   = "restore-all,remount"
	powerAndDisk    = "power-loss-all,unusable-directory"
	lastDisks       = "unusable-directory,unusable-directory"
	twoReplacements = "replacement,replacement"
	twoLostMachines = "lost-machine,lost-machine"
	oneWrongClock   = "kill,clock-ahead"
	allWrongClocks  = "clocks-ahead,power-loss"
	suspensions     = "suspension,suspension"
	noFault         = "leases,split"
	twoJobs         = "spread,spread"
	wrongStandby    = "standby-clocks,kill"
)

// TestPairs runs the pairs of -pairs. Without it, every kind that the other tests leave out strikes once.
func TestPairs(t *testing.T) {
	c := pairs.Campaign{Only: *only, From: *from, Seeds: *seeds}
	if *caseDir != "" {
		runHere(t, c)
	}
	if c.Only == "" {
		slowtest.Skip(t)
		c.Only = pairs.Sample(volumesReturn, powerAndDisk, twoReplacements, twoLostMachines, oneWrongClock, allWrongClocks,
			suspensions, noFault, twoJobs, wrongStandby)
	}
	run(t, c)
}

func TestVolumesThatReturnAfterARestoreAreKept(t *testing.T) {
	slowtest.Skip(t)
	run(t, pairs.Campaign{Only: volumesReturn, From: 1, Seeds: 2})
}

// With this seed, all stores return to their old volumes before any of them is replaced, so none can start.
func TestHealthNamesARemedyIfEveryStoreHasAnOldVolume(t *testing.T) {
	run(t, pairs.Campaign{Only: volumesReturn, From: 4, Seeds: 1})
}

// The seeds choose the leader's disk and those of its followers.
func TestAPowerFailureAndALostDiskNeedNoCommand(t *testing.T) {
	slowtest.Skip(t)
	run(t, pairs.Campaign{Only: powerAndDisk + "|lost-disk,power-loss-all", From: 1, Seeds: 4})
}

// With some seeds only the two unusable directories have the last write.
func TestTheLastDiskOfAWriteOutlivesAForcedRecovery(t *testing.T) {
	slowtest.Skip(t)
	run(t, pairs.Campaign{Only: lastDisks, From: 1, Seeds: 4})
}

func TestANewStoreCanBeReplacedBeforeItIsFilled(t *testing.T) {
	run(t, pairs.Campaign{Only: twoReplacements, From: 4, Seeds: 1})
}

func TestHealthLeadsOutOfTheLossOfTwoMachines(t *testing.T) {
	run(t, pairs.Campaign{Only: twoLostMachines, From: 1, Seeds: 1})
}

func TestOneWrongClockEndsNoTTLEarly(t *testing.T) {
	run(t, pairs.Campaign{Only: oneWrongClock, From: 1, Seeds: 1})
}

func TestASuspensionEndsNoTTLEarly(t *testing.T) {
	run(t, pairs.Campaign{Only: suspensions, From: 1, Seeds: 2})
}

func TestHealthLeadsOutOfTheFuture(t *testing.T) {
	run(t, pairs.Campaign{Only: allWrongClocks, From: 1, Seeds: 1})
}

func TestAHealthyClusterWorksAlsoUnderTheNextDriver(t *testing.T) {
	run(t, pairs.Campaign{Only: noFault, From: 1, Seeds: 1})
}

func TestASecondJobTakesOverASpreading(t *testing.T) {
	run(t, pairs.Campaign{Only: twoJobs, From: 1, Seeds: 1})
}

// make pairs interrupts every step in each of these ways.
func TestANamespaceServesAgainIfItsSpreadingIsKilled(t *testing.T) {
	slowtest.Skip(t)
	run(t, pairs.Campaign{Only: "spread-(sealed|committed),job-killed", From: 1, Seeds: 1})
}

func TestSpreadingOutlastsAPowerFailure(t *testing.T) {
	slowtest.Skip(t)
	run(t, pairs.Campaign{Only: "(unsynced-spread-copied|spread-committed),power-loss-all", From: 1, Seeds: 1})
}

func run(t *testing.T, c pairs.Campaign) {
	c.Parallel, c.Out = runtime.GOMAXPROCS(0), t.Output()
	if err := c.Run(t.Context(), func(next pairs.Case) (pairs.Outcome, error) { return runInChild(t, next) }); err != nil {
		t.Fatal(err)
	}
}

type result struct {
	Outcome pairs.Outcome
	Failure string
}

// runInChild gives a case a process of its own, so that a daemon's panic ends only that case.
func runInChild(t *testing.T, c pairs.Case) (pairs.Outcome, error) {
	dir, err := os.MkdirTemp("/dev/shm", "miruvor-pairs-")
	if err != nil {
		return pairs.Outcome{}, err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(t.Context(), caseTimeout)
	defer cancel()
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestPairs$", "-pairs="+c.Pair(), fmt.Sprint("-from=", c.Seed), "-case-dir="+dir)
	child.Env = []string{"GOMAXPROCS=1", "GOGC=400"} // miructl must not find the user's profile
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGQUIT) }
	var log bytes.Buffer
	child.Stderr = &log
	var r result
	if out, err := child.Output(); err != nil || json.Unmarshal(out, &r) != nil {
		r.Failure = fmt.Sprintf("the process has crashed or hung: %v %s", err, out)
	}
	switch {
	case r.Failure == "":
		return r.Outcome, nil
	case *logDir == "":
		t.Logf("the log of %v:\n%s", c, &log)
	default:
		err = errors.Join(os.MkdirAll(*logDir, 0o750), os.WriteFile(filepath.Join(*logDir, c.String()+".log"), log.Bytes(), 0o600))
	}
	return r.Outcome, errors.Join(errors.New(r.Failure), err)
}

// runHere prints the result and exits, which ends the daemons.
func runHere(t *testing.T, c pairs.Campaign) {
	cases, err := c.Cases()
	if err != nil {
		t.Fatal(err)
	}
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the epoch of versions
		var r result
		if r.Outcome, err = cases[0].Run(t.Context(), NewSite(os.Stderr), *caseDir, os.Stderr); err != nil {
			r.Failure = err.Error()
		}
		json.NewEncoder(os.Stdout).Encode(r)
		os.Exit(0)
	})
}
