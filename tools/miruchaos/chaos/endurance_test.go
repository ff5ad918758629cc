package chaos

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/rerun"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

func TestEnduranceShrinksOnlyForASmallDisk(t *testing.T) {
	for freeGB, wantGB := range map[uint64]uint64{58: 8, 30: 4, 10: 0} {
		var out strings.Builder
		scale := EnduranceConfig{}.scale()
		err := scale.fit(diskspace.Space{CapacityBytes: 100e9, FreeBytes: freeGB * 1e9}, &out)
		if (err != nil) != (wantGB == 0) {
			t.Errorf("%d GB free: the error is %v", freeGB, err)
		}
		if err == nil && (scale.dataBytes()/1e9 != wantGB || strings.Contains(out.String(), "SCALED DOWN") != (wantGB < 8)) {
			t.Errorf("%d GB free: %d bytes in each store, and it says %s", freeGB, scale.dataBytes(), &out)
		}
	}
}

func TestEndToEndEnduranceFindsPlantedFaults(t *testing.T) {
	config := EnduranceConfig{BinDir: os.Getenv("MIRUVOR_BIN"), ReportDir: t.TempDir(), Short: true, Out: io.Discard}
	if config.BinDir == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	t.Parallel()
	scale := config.scale()
	scale.keys = 20
	e := newEndurance(config, scale)
	defer e.close()
	if err := e.open(t.Context(), config); err != nil {
		rerun.Fatalf(t, "%v", err)
	}
	defer e.queues.close()
	must(t, e.fill(t.Context()))
	must(t, e.checkData(t.Context()))

	t.Run("wrong data", func(t *testing.T) { plantWrongData(t, e) })
	t.Run("wrong expiry", func(t *testing.T) { plantWrongExpiry(t, e) })
	t.Run("steady growth", func(t *testing.T) { plantLeak(t, e) })
	t.Run("unfinished repair", func(t *testing.T) {
		must(t, e.cluster.stores[0].signal(syscall.SIGSTOP))
		e.stepTimeout = 3 * time.Second
		expectFound(t, e.awaitRepair(t.Context()), "the repair has not finished")
	})
}

func plantWrongData(t *testing.T, e *endurance) {
	for _, index := range []uint64{7, 19} {
		waittest.UntilNil(t, "a key is deleted", func() error {
			_, err := e.cluster.kv.Delete(t.Context(), e.load.Key(index))
			return err
		})
	}
	damaged := e.load.FirstValue(3)
	damaged[len(damaged)-1]++
	must(t, e.cluster.put(t.Context(), string(e.load.Key(3)), damaged))
	waittest.UntilNil(t, "a queue is changed", func() error { return e.queues.push(t.Context(), e.queues.queues[0]) })

	expectFound(t, e.checkData(t.Context()), "key 7: not found", "key 19: not found", "key 3: 32768 bytes that no client wrote",
		"on store 1", "on store 2", "on store 3", "the queue of BRPOP")
}

func plantWrongExpiry(t *testing.T, e *endurance) {
	must(t, e.cluster.put(t.Context(), "immortal", nil))
	past := time.Now().Add(-time.Minute)
	for says, life := range map[string]verdict.Lifetime{
		"immortal has returned": {Name: "immortal", Creating: past, Created: past, Removing: past, Removed: past},
		"lost is missing":       {Name: "lost", Creating: past, Created: past},
	} {
		keys := &expiringKeys{kv: e.cluster.kv}
		waittest.Until(t, "the key is read", func() bool { return keys.read(t.Context(), life) })
		expectFound(t, keys.violation, says)
	}
}

// plantLeak leaves more and more connections to the router open.
func plantLeak(t *testing.T, e *endurance) {
	began := time.Now()
	for range 4 {
		for range 40 {
			conn, err := net.Dial("tcp", e.cluster.router.entry.Redis)
			must(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "PING\r\n")
			must(t, err)
			_, err = conn.Read(make([]byte, 1))
			must(t, err)
		}
		e.monitor.sample(t.Context())
	}
	expectFound(t, e.monitor.checkGrowth(began, e.scale.dataBytes()), "Open files without tables (files), router 1: steady growth")
}

func expectFound(t *testing.T, err error, says ...string) {
	t.Helper()
	for _, words := range says {
		if !errors.As(err, new(Found)) || !strings.Contains(err.Error(), words) {
			t.Errorf("the check has not found %q: %v", words, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
