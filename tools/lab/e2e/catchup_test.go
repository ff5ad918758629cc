package e2e

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A store with 64 shards loses its log and misses a load. It must catch up from its peers'
// logs, without snapshots, and apply about as many bytes as it missed. The bytes that it receives have
// no such bound: a leader repeats an append until it is acknowledged, so a slow store gets several copies.
func TestEndToEndALostLogCatchesUpWithoutSnapshots(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 64)
	before, missed := smallInput(t, 20_000), smallInput(t, 4_000)
	c.beginLoad(before).wait()
	c.awaitCaughtUp()

	s := c.stores[1]
	names := c.peersOf(2)
	s.kill()
	if err := os.RemoveAll(s.logDir); err != nil {
		t.Fatal(err)
	}
	c.beginLoad(missed).wait()
	s.start()
	began := time.Now()
	eventually(t, time.Minute, "store 2  to rejoin with new replica IDs", func() error { return c.hasNewReplicaIDs(2, names) })
	c.awaitHealthy()
	c.awaitCaughtUp()
	took := time.Since(began)

	received := s.metric(t, "miruvor_transport_bytes_total", `direction="received"`)
	applied := s.metric(t, "miruvor_store_apply_bytes_total", "")
	states := s.metric(t, "miruvor_store_snapshots_received_total", "")
	size, lacked := sizeOf(t, before.file), sizeOf(t, missed.file)
	t.Logf("back to full replication of 64 shards in %v; %.1f MiB received and %.1f MiB applied for the %.1f MiB missed, of %.1f MiB in all; %v states",
		took.Round(10*time.Millisecond), received/(1<<20), applied/(1<<20), lacked/(1<<20), (size+lacked)/(1<<20), states)
	if states > 0 || applied > 2*lacked+(4<<20) {
		t.Error("that is more than the logs of the others would have cost")
	}
	c.verify(before)
}

// A machine crashes, and misses three times what the logs of the others hold in memory.
func TestEndToEndAReturningStoreCatchesUpFromSpilledEntries(t *testing.T) {
	t.Parallel()
	const keys, valueBytes = 3000, 16 << 10
	c := startCluster(t, 3, 1, fewReplicas, "--log-retain-bytes=16777216", "--workers=2")
	s := c.stores[1]
	names := c.peersOf(2)
	s.kill()
	if err := os.RemoveAll(s.logDir); err != nil {
		t.Fatal(err)
	}
	var records strings.Builder
	for i := range keys {
		fmt.Fprintf(&records, "k%05d\t%0*d\n", i, valueBytes, i)
	}
	if got := miructl(t, records.String(), c.router.addr, "kv", "load", "--inflight=16", "-"); got.code != 0 {
		t.Fatal(got.err)
	}
	ofTheOthers := func(name string) float64 { return c.stores[0].metric(t, name, "") + c.stores[2].metric(t, name, "") }

	s.start()
	eventually(t, time.Minute, "store 2 to rejoin", func() error { return c.hasNewReplicaIDs(2, names) })
	c.awaitHealthy()
	c.awaitCaughtUp()
	snapshots, sent := s.metric(t, "miruvor_store_snapshots_received_total", ""), ofTheOthers("miruvor_store_spill_sent_bytes_total")
	if snapshots > 0 || sent < keys*valueBytes/2 {
		t.Errorf("it got %v snapshots and %.0f bytes of spilled entries for the %d that it missed", snapshots, sent, keys*valueBytes)
	}
	eventually(t, time.Minute, "the spilled entries to be removed", func() error {
		if left := ofTheOthers("miruvor_store_spill_bytes"); left > 0 {
			return fmt.Errorf("%.0f bytes are left", left)
		}
		return nil
	})
}

// metric reads a counter or gauge of a process, summed over the labels not named.
func (p *process) metric(t *testing.T, name, label string) float64 {
	t.Helper()
	page, err := get("http://" + p.metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	sum, found := 0.0, false
	for lines := bufio.NewScanner(strings.NewReader(page.body)); lines.Scan(); {
		series, value, _ := strings.Cut(lines.Text(), " ")
		if base, labels, _ := strings.Cut(series, "{"); base != name || !strings.Contains(labels, label) {
			continue
		}
		v, err := strconv.ParseFloat(value, 64)
		if err != nil {
			t.Fatalf("%s: %v", lines.Text(), err)
		}
		sum, found = sum+v, true
	}
	if !found {
		t.Fatalf("%s has no %s with %s", p.spec.Name, name, label)
	}
	return sum
}

func sizeOf(t *testing.T, file string) float64 {
	t.Helper()
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	return float64(info.Size())
}
