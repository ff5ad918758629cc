package e2e

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// Three stores hold words and E2E_RESTART_MB of other data. In each of E2E_RESTART_ROUNDS, every process
// is restarted under load, once after SIGTERM and once after SIGKILL. Then every replica must have every key.
//
// The packages have another RocksDB and are linked in another way than bin/, so make runs this test on them.
// The stores have little memory, so that they write dozens of table files. RocksDB opens only the first
// few at a start, and reads the others through code that a store with little data never runs.
func TestFilledStoresKeepEveryKeyThroughRestarts(t *testing.T) {
	if os.Getenv("E2E_RESTART_MB") == "" {
		t.Skip("runs on the packages: make dist-test")
	}
	rounds := positiveVariable(t, "E2E_RESTART_ROUNDS")
	inputs := []records{realInput(t, os.Getenv("E2E_FULL") != ""), bulkInput(t, positiveVariable(t, "E2E_RESTART_MB"))}
	c := startCluster(t, 3, 16, "--max-replicas=32", "--memory=1GiB")
	for _, input := range inputs {
		c.beginLoad(input, "--timeout=1m").wait()
	}
	c.writeSamples("loaded")
	want := c.samples()

	load := c.beginVerifiedLoad()
	for round := 1; round <= rounds; round++ {
		for _, signal := range []struct {
			name string
			send func(...*process)
		}{{"SIGTERM", terminateAll}, {"SIGKILL", killAll}} {
			for _, p := range c.all() {
				step := fmt.Sprintf("round %d, %s to %s", round, signal.name, p.spec.Name)
				t.Log(step)
				want = c.addSamples(want, step)
				signal.send(p)
				p.start()
				c.awaitReplicated()
			}
		}
	}
	load.finish()

	for turn := range c.stores {
		c.rotateLeaders(turn)
		c.expectSamples(want)
		for _, input := range inputs {
			c.verify(input)
		}
	}
}

func positiveVariable(t *testing.T, name string) int {
	t.Helper()
	n, err := strconv.Atoi(os.Getenv(name))
	if err != nil || n < 1 {
		t.Fatalf("%s is %q: give a positive number", name, os.Getenv(name))
	}
	return n
}

// bulkInput writes records with random values of 16,000 bytes, which compress little.
func bulkInput(t *testing.T, megabytes int) records {
	t.Helper()
	made := records{file: filepath.Join(t.TempDir(), "bulk")}
	f, err := os.Create(made.file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out := bufio.NewWriter(f)
	random := rand.NewChaCha8([32]byte{})
	raw := make([]byte, 12_000)
	for made.bytes < int64(megabytes)*1e6 {
		random.Read(raw)
		key, value := fmt.Sprintf("bulk/%08d", made.lines), base64.StdEncoding.EncodeToString(raw)
		fmt.Fprintf(out, "%s\t%s\n", key, value)
		made.lines++
		made.bytes += int64(len(key) + len(value))
	}
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
	return made
}
