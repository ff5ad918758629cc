package cli_test

import (
	"context"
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
		ctx, cancel := context.WithCancel(t.Context())
		o := backup.FollowOptions{Every: 100 * time.Millisecond, Report: func(_ context.Context, s backup.Status) {
			if s.HasBase && !s.Written.IsZero() {
				cancel()
			}
		}}
		if err := backup.Follow(ctx, pastCluster{cluster.Client, ago}, backup.Directory(dir), o); err != nil {
			t.Fatal(err)
		}
	}
	return dir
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
