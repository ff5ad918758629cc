package cli_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// pastCluster makes its cuts at an earlier time, and has no history.
type pastCluster struct {
	*client.Client
	ago time.Duration
}

func (p pastCluster) CreateHeldCut(ctx context.Context) (client.Cut, error) {
	cut, err := p.Client.CreateHeldCut(ctx)
	cut.Time = cut.Time.Add(-p.ago)
	return cut, err
}

func (pastCluster) CutChanges(context.Context, []byte, *kvpb.CutPosition) (*kvpb.CutChangesResponse, error) {
	return nil, &client.Error{Reason: kvpb.Reason_REASON_HISTORY_GONE, Message: "trimmed"}
}

// twoChains returns a location with a chain of three hours ago, and one of an hour ago.
func twoChains(t *testing.T) (dir string) {
	dir, cluster := t.TempDir(), clustertest.New(t)
	for _, ago := range []time.Duration{3 * time.Hour, time.Hour} {
		cluster.Redis.Incr(t.Context(), "counter")
		followUntilBase(t, pastCluster{cluster.Client, ago}, dir)
	}
	return dir
}

func followUntilBase(t *testing.T, from backup.FollowSource, dir string) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := backup.FollowOptions{Every: 100 * time.Millisecond, Report: func(_ context.Context, s backup.Status) {
		if s.HasBase && !s.Written.IsZero() {
			cancel()
		}
	}}
	if err := backup.Follow(ctx, from, backup.Directory(dir), o); err != nil {
		t.Fatal(err)
	}
}

// The endpoint is unreachable, so a restore that begins fails there.
func TestLessThanWasAskedForFailsUnlessItIsAccepted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const begins = 5
		dir := twoChains(t)
		expect := func(strict, accepting int, says string, args ...string) {
			t.Helper()
			for flag, code := range map[string]int{"--allow-incomplete=false": strict, "--allow-incomplete": accepting} {
				got := run(append(args, dir, flag, "--endpoints=127.0.0.1:1", "--timeout=50ms")...)
				if got.code != code || !strings.Contains(got.err, says) {
					t.Errorf("%s %s: %+v, want %d and %q", args, flag, got, code, says)
				}
			}
		}
		expect(0, 0, "", "backup", "ls")
		expect(7, 0, "no delta for 1h", "backup", "ls", "--verify")
		expect(begins, begins, "", "backup", "restore")
		expect(7, begins, "a chain ends", "backup", "restore", "--at=2h ago")
		expect(7, begins, "no delta in between", "backup", "restore", "--at=5m ago")

		bases, _ := filepath.Glob(dir + "/*/base-*")
		os.RemoveAll(bases[1])
		expect(7, begins, "a chain ends", "backup", "restore")
		os.RemoveAll(bases[0])
		expect(6, 6, "nothing can be restored", "backup", "ls", "--verify")
	})
}

func TestAChainThatEndedBeforeItsBaseIsNotListed(t *testing.T) {
	dir := twoChains(t)
	bases, _ := filepath.Glob(dir + "/*/base-*")
	os.RemoveAll(bases[0])
	if got := run("backup", "ls", dir); got.code != 0 || strings.Contains(got.out, "no base") || !strings.Contains(got.out, "KEYS IN LAST BASE") {
		t.Errorf("got %+v", got)
	}
}

func TestABackupProcessTriesItsLocationBeforeTheCluster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := run("backup", "follow", t.TempDir()+"/not/mounted", "--endpoints=127.0.0.1:1")
		if got.code != 1 || !strings.Contains(got.err, "cannot write to") {
			t.Errorf("got %+v", got)
		}
	})
}

// addSingle puts a single backup into a location, as releases up to 1.0.0-rc.3 did.
func addSingle(t *testing.T, dir string) {
	single, kv := t.TempDir(), clustertest.New(t).Client
	_, err := backup.Create(t.Context(), kv, backup.Directory(single), backup.Options{Cut: backup.CutOptions{From: kv, Required: true}}, new(bulk.Progress))
	if err := errors.Join(err, os.CopyFS(dir, os.DirFS(single))); err != nil {
		t.Fatal(err)
	}
}

// The endpoint is unreachable, so a restore that begins fails there.
func TestALocationWithBothKindsShowsBothAndRestoresTheNewer(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const begins = 5
		dir := twoChains(t)
		addSingle(t, dir)
		expect := func(code int, says string, args ...string) {
			t.Helper()
			if got := run(append(args, dir, "--endpoints=127.0.0.1:1", "--timeout=50ms")...); got.code != code || !strings.Contains(got.err, says) {
				t.Errorf("%s: %+v, want %d and %q", args, got, code, says)
			}
		}
		expect(begins, "takes the single one", "backup", "restore")
		expect(begins, "restoring the state of", "backup", "restore", "--at=5m ago", "--allow-incomplete")

		time.Sleep(time.Second) // in simulated time
		cluster := clustertest.New(t)
		cluster.Redis.IncrBy(t.Context(), "counter", 1)
		followUntilBase(t, pastCluster{Client: cluster.Client}, dir)
		expect(begins, "restoring the state of", "backup", "restore")
		got := run("backup", "ls", "--verify", dir)
		if got.code != 0 || strings.Count(got.out, "verified") != 4 || !strings.Contains(got.err, "holds both") {
			t.Errorf("three chains and a single backup: %+v", got)
		}

		bases, _ := filepath.Glob(dir + "/*/base-*")
		os.RemoveAll(bases[2])
		expect(7, "is newer, but has no base", "backup", "restore")
		os.Truncate(dir+"/manifest.json", 1)
		expect(7, "may be newer", "backup", "restore")
		expect(6, "manifest.json", "backup", "ls")

		dir = twoChains(t)
		addSingle(t, dir)
		deltas, _ := filepath.Glob(dir + "/*/delta-?????????.json")
		for _, name := range deltas {
			os.Truncate(name, 1)
		}
		expect(7, "may be newer", "backup", "restore")
		expect(begins, "may be newer", "backup", "restore", "--allow-incomplete")
		for _, name := range deltas {
			os.Remove(name)
		}
		expect(begins, "without any delta", "backup", "restore")
	})
}

func TestTheClaimOfARefusedBackupProcessDoesNotHideASingleBackup(t *testing.T) {
	dir := t.TempDir()
	addSingle(t, dir)
	os.WriteFile(dir+"/term-000001-a.claim", nil, 0o600)
	if got := run("backup", "ls", "--verify", dir); got.code != 0 || got.err != "" {
		t.Errorf("got %+v", got)
	}
}
