package sim

import (
	"os"
	"strings"
	"testing"
)

// memoryDir returns a directory in which the stores' syncs take no real time.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "miruvor-simulator-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func allBankScenarios() []bankScenario { return append(bankScenes(), bankScenarios()...) }

func TestEveryScenarioWithTransactionsUsesTheProtocol(t *testing.T) {
	var sum Result
	decided := map[string]int{}
	for i := range uint64(bankPeriod) {
		r := Run(TransactionSeeds+i, Options{Dir: memoryDir(t)})
		if r.Failure != "" {
			t.Fatalf("seed %d (%s): %s", r.Seed, r.Scenario, r.Failure)
		}
		decided[bankScenarioOf(r.Seed).name] += r.Decided
		sum.add(&r)
	}
	for _, p := range allBankScenarios() {
		if decided[p.name] == 0 {
			t.Errorf("%q decides no transaction", p.name)
		}
	}
	if sum.Resolved == 0 || sum.Adopted == 0 || sum.Cuts == 0 || sum.Deltas == 0 || sum.Splits == 0 || sum.Recovered == 0 {
		t.Errorf("the seeds miss a part of the protocol: %+v", sum)
	}
	if sum.Turns == 0 || sum.Forwarded == 0 {
		t.Errorf("the seeds miss the lines or the moves of homes: %+v", sum.TransactionCounts)
	}
	if min(sum.Flushes, sum.RangeCommits, sum.RangeConflicts, sum.RangeSnapshots, sum.HeldSnapshots, sum.CatchUps, sum.CommitEnds) == 0 {
		t.Errorf("the seeds miss a use of ranges: %+v", sum.TransactionCounts)
	}
}

func TestTwoRunsOfASeedWithTransactionsAreTheSame(t *testing.T) {
	for i := range uint64(len(bankScenarios())) {
		i += bankPeriod - uint64(len(bankScenarios()))
		first := Run(TransactionSeeds+i, Options{Dir: memoryDir(t)})
		if second := Run(TransactionSeeds+i, Options{Dir: memoryDir(t)}); first != second {
			t.Errorf("%+v and %+v", first, second)
		}
	}
}

func TestOrdinaryCampaignsRunEveryScenarioWithTransactions(t *testing.T) {
	missing := map[string]bool{}
	for _, p := range allBankScenarios() {
		missing[p.name] = true
	}
	for _, seed := range (&Campaign{From: 1, Seeds: extraEvery * bankPeriod}).seeds() {
		if p := bankScenarioOf(seed); p != nil {
			delete(missing, p.name)
		}
	}
	if len(missing) > 0 {
		t.Errorf("%d seeds do not run %v", extraEvery*bankPeriod, missing)
	}
}

// This is why txn.sync is on by default, and shows that the scenario can find its absence.
func TestWithoutTxnSyncAPowerFailureChangesTheSum(t *testing.T) {
	for seed := uint64(TransactionSeeds); seed < TransactionSeeds+1000; seed++ {
		if !strings.Contains(bankScenarioOf(seed).name, "power failures") {
			continue
		}
		w := newWorld(seed, memoryDir(t), nil)
		w.bank.unsynced = true
		w.runPhases(w.scenario())
		w.stop()
		if strings.Contains(w.failure, "wrong sum") {
			return
		}
	}
	t.Error("no power failure has left half of a transfer")
}
