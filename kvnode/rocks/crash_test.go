package rocks_test

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/enginetest"
)

var kills = flag.Int("rocks.kills", 20, "how often the writer is killed in TestKilledWriter")

// A writer is killed repeatedly at random times. The store must hold exactly the acknowledged
// batches, or one more, and never reuse a serial.
func TestKilledWriter(t *testing.T) {
	slowtest.Skip(t)
	dir := t.TempDir()
	committed, newest := 0, 0
	for round := range *kills {
		c := start(t, writer, dir)
		for timeout := rand.IntN(400); ; timeout-- {
			if timeout == 0 {
				c.kill()
			}
			word, number, ok := c.said(t)
			if !ok {
				break
			}
			switch {
			case word == "committed":
				committed = number
			case number <= newest:
				t.Fatalf("safety violation: round %d: serial %d was given after %d", round, number, newest)
			default:
				newest = number
			}
		}
		c.wait()
		committed = survived(t, dir, committed)
	}
	t.Logf("%d batches, %d serials in %d lives", committed, newest, *kills)
}

func TestKilledWhileMakingSpares(t *testing.T) {
	dir := t.TempDir()
	c := start(t, filler, dir)
	_, before, ok := c.said(t)
	if !ok {
		t.Fatal("the child ended before it had used up its spares")
	}
	waittest.Until(t, "the first new family is recorded", func() bool { return manifestBytes(dir) > before })
	c.kill()
	c.wait()

	e := open(t, rocks.Config{Dir: dir, SpareFamilies: fillerSpares})
	defer closeEngine(t, e)
	if n := len(e.Spaces()) - 1; n != fillerSpares && n != fillerSpares+1 {
		t.Fatalf("%d spaces, the child had made %d and begun one more", n, fillerSpares)
	}
	for range fillerSpares {
		newest := slices.Max(e.Spaces())
		s, err := e.CreateSpace()
		if err != nil || s <= newest {
			t.Fatalf("space %d after %d: %v", s, newest, err)
		}
		put(t, e, s, "key", "value")
	}
}

// survived checks what a killed writer left, and returns the batches it holds.
func survived(t *testing.T, dir string, committed int) int {
	t.Helper()
	e, err := rocks.Open(small(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer closeEngine(t, e)
	if e.LogGap() != "" || e.Regressed() != nil {
		t.Fatalf("a kill left the gap %q: %v", e.LogGap(), e.Regressed())
	}
	if len(e.Spaces()) < 3 {
		return 0 // killed before it had its spaces
	}
	script := enginetest.Script{Seed: scriptSeed, Spaces: e.Spaces()[1:3]}
	n, err := script.Survived(e)
	if err != nil {
		t.Fatal(err)
	}
	if n != committed && n != committed+1 {
		t.Fatalf("safety violation: %d batches survived, the writer committed %d", n, committed)
	}
	return n
}

// RocksDB opens a damaged WAL without an error and drops all writes after the damage.
func TestSequenceNumberRevealsADamagedWAL(t *testing.T) {
	dir := t.TempDir()
	e := open(t, rocks.Config{Dir: dir})
	for range 500 {
		put(t, e, engine.Local, "key", "a value that is easy to find")
	}
	if err := e.Sync(); err != nil {
		t.Fatal(err)
	}
	synced := e.LatestSequence()
	closeEngine(t, e)

	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatal("no log", err)
	}
	newest := slices.Max(logs)
	data, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	if err := os.WriteFile(newest, data, 0o600); err != nil {
		t.Fatal(err)
	}

	e = open(t, rocks.Config{Dir: dir})
	defer closeEngine(t, e)
	if now := e.LatestSequence(); now >= synced {
		t.Fatalf("sequence %d after the damage, %d was synced", now, synced)
	}
}
