package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/internal/rerun"
	"github.com/miruvor/miruvor/tools/miruchaos/cli"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// patient allows for a busy machine, on which requests time out without any fault.
const patient = "--health-within=45s"

func miruchaos(ctx context.Context, args ...string) (code int, out, errOut string) {
	var o, e bytes.Buffer
	code = cli.Run(ctx, args, &o, &e)
	return code, o.String(), e.String()
}

func TestBadCommandLinesStartNothing(t *testing.T) {
	for _, c := range []struct{ args, says string }{
		{"--rounds=0", "--rounds 0: at least one"},
		{"--faults=flood", "--faults flood: there are kill, pause, alone, machine, transfer, split, router, last-word, amnesia, blackout"},
		{"--protocols=gopher", "--protocols gopher: there are grpc, redis, http"},
		{"--doors=gopher", "gopher: there are grpc, redis, http"},
		{"--protocols=", "--protocols: name at least one"},
		{"--stores=0", "at least one of each"},
		{"--raft-log=tape", "--raft-log tape: there are memory, disk"},
		{"--faults=power-cut --stores=1 --wal-sync=interval", "a power cut may lose writes"},
		{"--faults=lost-disk --wal-sync=interval", "lost-disk and late-store need"},
		{"--changes --wal-sync=never", "begins with the default durability"},
		{"--faults=cut-store --stores=2", "use at least 3 stores"},
		{"--faults=power-failure", "add --bank"},
		{"--faults=skew", "add --bank"},
		{"--bank --queues", "choose one"},
		{"--in-namespace", "add --queues"},
		{"--queues --faults=power-failure", "may lose acknowledged writes"},
		{"--bank --backups", "choose one"},
		{"--bank --faults=forced-recovery", "needs --backups"},
		{"bad-disks --only=flood", "matches no case"},
		{"bad-disks --parallel=0", "at least one of each"},
		{"suite flood", "flood"},
		{"--bogus", "--bogus"},
		{"more", "more"},
	} {
		if code, _, said := miruchaos(t.Context(), strings.Fields(c.args)...); code != 2 || !strings.Contains(said, c.says) {
			t.Errorf("%s: exit code %d and %q", c.args, code, said)
		}
	}
}

func TestMissingBinariesAreReported(t *testing.T) {
	code, _, said := miruchaos(t.Context(), "--bin", t.TempDir())
	if code != 1 || !strings.Contains(said, "miruvor-pd") {
		t.Errorf("exit code %d and %q", code, said)
	}
}

func TestEndToEndHistoriesUnderFaultsAreLinearizable(t *testing.T) {
	bin := binaries(t)
	rounds := "10"
	if more := os.Getenv("E2E_ROUNDS"); more != "" {
		rounds = more
	}
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--rounds", rounds)
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make split-faults.
func TestEndToEndSplitsBesideFaultsLoseNothing(t *testing.T) {
	skipIfShort(t)
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--shards=1", "--splits",
		"--in-order", "--faults=split,kill,machine,blackout", "--rounds=4")
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make power-cuts and make disk-faults: each fault once.
func TestEndToEndFaultsOfStorageLoseNothing(t *testing.T) {
	bin := binaries(t)
	for i, c := range []struct{ raftLog, faults string }{
		{"disk", "power-cut,torn-writes"},
		{"memory", "log-gap,disk-fills,disk-full"},
		{"memory", "log-vanishes,damaged-table"},
	} {
		t.Run(c.faults, func(t *testing.T) {
			if i > 0 {
				skipIfShort(t)
			}
			code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--shards=4", "--raft-log", c.raftLog,
				"--in-order", "--faults", c.faults, fmt.Sprint("--rounds=", strings.Count(c.faults, ",")+1))
			t.Log(out)
			skipWithoutFUSE(t, said)
			expectSuccess(t, code, said)
		})
	}
}

// The short form of the runs of make power-cuts in which a store does not return with the others.
func TestEndToEndAMajorityRecoversFromAPowerFailure(t *testing.T) {
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--shards=4", "--in-order", "--faults=late-store,lost-disk", "--rounds=2")
	t.Log(out)
	skipWithoutFUSE(t, said)
	expectSuccess(t, code, said)
}

// The short form of make bad-disks: one fault for each way to heal.
func TestEndToEndAStoreWithABadDiskHeals(t *testing.T) {
	bin := binaries(t)
	for i, fault := range []string{"flip:table:running", "truncate:manifest:stopped", "flip:raft-log:stopped", "hang:all:running"} {
		t.Run(fault, func(t *testing.T) {
			if i > 0 {
				skipIfShort(t)
			}
			t.Parallel()
			code, out, said := miruchaos(t.Context(), "bad-disks", "--bin", bin, patient, "--logs", t.ArtifactDir(),
				"--passes=1", "--only", fault+":leader:memory")
			t.Log(out)
			skipWithoutFUSE(t, said)
			expectSuccess(t, code, said)
		})
	}
}

// The short form of make real-pairs.
func TestEndToEndAClusterHealsAfterDamageAndAPowerFailure(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	code, out, said := miruchaos(t.Context(), "pairs", "--bin", binaries(t), "--logs", t.ArtifactDir(), "--only=damaged-copy,power-loss-all")
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make link-faults.
func TestEndToEndHealthNamesBrokenLinksAndHungProcesses(t *testing.T) {
	skipIfShort(t)
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--shards=4",
		"--in-order", "--faults=cut-store,cut-router,hang", "--rounds=3")
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make bank.
func TestEndToEndTheBankKeepsItsSum(t *testing.T) {
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--bank", "--shards=4", "--in-order", "--faults=router,split", "--rounds=2")
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make queues.
func TestEndToEndEachElementOfAQueueComesOutOnce(t *testing.T) {
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--queues", "--shards=4", "--in-order", "--faults=router,kill", "--rounds=2")
	t.Log(out)
	expectSuccess(t, code, said)
}

// The short form of make pipelines.
func TestEndToEndPipelinesKeepTheirOrder(t *testing.T) {
	skipIfShort(t)
	bin := binaries(t)
	code, out, said := miruchaos(t.Context(), "--bin", bin, patient, "--pipelines", "--shards=4", "--faults=kill", "--rounds=1")
	t.Log(out)
	expectSuccess(t, code, said)
}

// binaries returns the directory of the built binaries, and skips the test if there is none.
func binaries(t *testing.T) string {
	t.Helper()
	bin := os.Getenv("MIRUVOR_BIN")
	if bin == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	return bin
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("too long for -short: make e2e runs it")
	}
}

func skipWithoutFUSE(t *testing.T, said string) {
	t.Helper()
	if strings.Contains(said, disk.ErrNoFUSE.Error()) {
		t.Log(said)
		t.Skip("needs /dev/fuse, and root or fusermount3 (apt-get install fuse3)")
	}
}

func expectSuccess(t *testing.T, code int, said string) {
	t.Helper()
	switch {
	case code != 0 && strings.Contains(said, "start a cluster: "):
		rerun.Fatalf(t, "%s", said)
	case code != 0:
		t.Errorf("exit code %d: %s", code, said)
	}
}
