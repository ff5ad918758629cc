package sim

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The recoveries and moves of simulator runs are steps that the model allows, so neither can change alone.
func TestModelAllowsTheRecoveriesOfRuns(t *testing.T) {
	runs := map[string]int{"small": 20, "large": 400}[os.Getenv("MODEL")]
	if runs == 0 {
		t.Skip("needs Spin: make model")
	}
	withoutAStore := map[bool]string{false: "FORM without a store", true: "FORM without a store, with wal.sync=always"} // R22
	seen := map[string]int{}
	needed := []string{"POWER", "SEAL", "UNSEAL", "CANCEL", "FORM", "FETCH", "JOINED", "LEAVE", "DISCARD", withoutAStore[false], withoutAStore[true]}
	unseen := func(name string) bool { return seen[name] == 0 }
	// Any change of the messages changes all runs, so it goes on until the rare steps have occurred.
	const maxFurtherRuns = 500
	for n := uint64(1); runs > 0 || (runs > -maxFurtherRuns && slices.ContainsFunc(needed, unseen)); n++ {
		seed := n
		if n%8 == 0 { // most of the other seeds are skipped
			seed |= MajoritySeeds
		}
		trace := traceOf(t, seed)
		if trace == nil {
			continue
		}
		runs--
		rows := trace.rows()
		if err := replay(t, trace, rows); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, row := range rows {
			name, _, _ := strings.Cut(row, ",")
			seen[name]++
		}
		seen[withoutAStore[trace.always]] += trace.recoveriesWithoutAStore
		// The replay can fail: without its seals, the first recovery is forbidden.
		isSeal := func(row string) bool { return strings.HasPrefix(row, "SEAL,") }
		if seen["FORM"] > 0 && seen["planted"] == 0 {
			seen["planted"]++
			if replay(t, trace, slices.DeleteFunc(rows, isSeal)) == nil {
				t.Errorf("seed %d: the model allows a recovery without seals", seed)
			}
		}
	}
	t.Log("steps:", seen)
	for _, name := range needed {
		if unseen(name) {
			t.Errorf("no run has a step %s", name)
		}
	}
}

// traceOf runs a seed, or returns nil if the model leaves out its settings or faults.
func traceOf(t *testing.T, seed uint64) *modelTrace {
	t.Helper()
	w := newWorld(seed, memoryDir(t), nil)
	if s := &w.shape; !s.quorumLoss || s.disk || w.changesDurability() {
		return nil
	}
	defer w.stop()
	o := observe(w)
	w.runEvent(func() { w.runPhases(w.scenario()) })
	if w.failure != "" {
		t.Fatalf("seed %d: %s", seed, w.failure)
	}
	if o.lackedRoom {
		return nil
	}
	o.flushAll()
	return o.trace
}

var replayedRow = regexp.MustCompile(`row (\d+)`)

// replay returns an error with the last steps if the model forbids one.
func replay(t *testing.T, trace *modelTrace, rows []string) error {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../model")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "trace.pml"), []byte(trace.promela(rows)), 0o600); err != nil {
		t.Fatal(err)
	}
	spin := exec.CommandContext(t.Context(), "spin", "recovery_replay.pml")
	spin.Dir = dir
	out, err := spin.CombinedOutput()
	if strings.Contains(string(out), "replayed\n") {
		return nil
	}
	done := replayedRow.FindAllStringSubmatchIndex(string(out), -1)
	if len(done) == 0 {
		t.Fatalf("spin: %v\n%s", err, out)
	}
	last := done[len(done)-1]
	row, _ := strconv.Atoi(string(out[last[2]:last[3]]))
	why, _, _ := strings.Cut(string(out[last[1]:]), "#processes")
	return fmt.Errorf("the model forbids the last of these steps:\n%s%s", strings.Join(rows[max(0, row-40):row+1], "\n"), why)
}
