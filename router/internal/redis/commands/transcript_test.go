package commands_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/fsmtest"
)

var record = flag.Bool("record", false, "write the replies of the redis-server in PATH into the transcripts that name its release")

func transcriptPaths(t *testing.T) []string {
	t.Helper()
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	return paths
}

// The quick form runs each way once: RESP2 in the root, and RESP3 in the namespace.
func TestRepliesMatchTheTranscripts(t *testing.T) {
	for _, path := range transcriptPaths(t) {
		t.Run(filepath.Base(path), func(t *testing.T) {
			transcript := redistest.ReadTranscript(t, path)
			replay := func(t *testing.T, place func(*resp.Config), quickProto int) {
				for _, way := range transcript.Ways {
					if way.Proto == quickProto || !testing.Short() {
						transcript.Replay(t, dialWithoutClock(t, place), way)
					}
				}
			}
			t.Run("root", func(t *testing.T) { replay(t, func(*resp.Config) {}, 2) })
			t.Run("namespace with tiny thresholds", func(t *testing.T) {
				t.Cleanup(threshold.UseTiny())
				replay(t, resptest.InShop, 3)
			})
		})
	}
}

// dialWithoutClock starts a server whose shard's clock is frozen, and whose jobs have no deadline that a pause of
// the process could reach.
func dialWithoutClock(t *testing.T, place func(*resp.Config)) *redistest.Conn {
	now := time.Now()
	store := &resptest.Store{Data: fsmtest.NewStore(fsmtest.Options{Now: func() time.Time { return now }, Level: level.Newest})}
	return resptest.Dial(t, store, func(c *resp.Config) {
		place(c)
		c.RunTime, c.RetryTime = time.Hour, time.Hour
	})
}

// To add a command to a transcript, write it without a reply, and run this test with -record.
func TestTheTranscriptsHaveTheRepliesOfTheirServers(t *testing.T) {
	slowtest.Skip(t)
	for _, path := range transcriptPaths(t) {
		t.Run(filepath.Base(path), func(t *testing.T) {
			recorded := redistest.ReadTranscript(t, path).Record(t)
			if *record {
				if err := os.WriteFile(path, []byte(recorded), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			saved, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			savedLines := strings.Split(string(saved), "\n")
			for i, line := range strings.Split(recorded, "\n") {
				if i >= len(savedLines) || line != savedLines[i] {
					t.Fatalf("%s:%d: the server gives another line: run this test with -record\n%s", path, i+1, line)
				}
			}
		})
	}
}
