package chaos

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/history"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// openAll starts a cluster without faults and opens a client for each protocol.
func openAll(t *testing.T) []protocols.Client {
	t.Helper()
	bin := os.Getenv("MIRUVOR_BIN")
	if bin == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	c, err := start(t.Context(), Config{BinDir: bin, Stores: 1, Shards: 4, RaftLog: "memory", WALSync: "interval", Out: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.stop)
	var opened []protocols.Client
	for _, name := range protocols.All() {
		d, err := protocols.Open(context.Background(), name, c.router.entry)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = d.Close() })
		opened = append(opened, d)
	}
	return opened
}

// Sequential random calls over random protocols are linearizable.
func TestEndToEndAllProtocolsSeeTheSameData(t *testing.T) {
	opened := openAll(t)
	h, r := history.New(), rand.New(rand.NewPCG(1, 1))
	last := map[string]history.Output{}
	for i := range int64(3000) {
		in := history.Input{Call: history.Call(r.IntN(int(history.Increment) + 1)), Value: i + 1, Key: fmt.Sprintf("register %d/%d", r.IntN(2), r.IntN(2))}
		if in.Call == history.Increment {
			in.Key = "counter"
		}
		in.From = last[in.Key].Value
		if r.IntN(2) == 0 {
			in.Version = last[in.Key].Version
		}
		d := opened[r.IntN(len(opened))]
		if !d.Can(in.Call) {
			continue
		}
		var via history.Client = d
		if all := protocols.Transactional(d); len(all) > 0 && r.IntN(8) == 0 {
			via = all[r.IntN(len(all))]
		}
		out, err := h.Do(t.Context(), via, 0, in)
		if err != nil {
			t.Fatalf("%v by %s: %v", in, via.Name(), err)
		}
		switch {
		case in.Call == history.Read:
			last[in.Key] = out
		case in.Call != history.Delete && in.Call != history.Take && out.Held:
			last[in.Key] = history.Output{Value: in.Value, Version: out.Version}
		}
	}
	if findings := h.Judge(time.Minute); len(findings) > 0 {
		t.Errorf("safety violation: %+v", findings)
	}
	for _, d := range opened {
		if c := h.Counts()[d.Name()]; c.Acknowledged < 500 || c.Unknown+c.Refused > 0 {
			t.Errorf("%s: %+v", d.Name(), c)
		}
	}
}

// Every condition that a protocol supports holds at least once and fails once.
func TestEndToEndConditionsHoldAndFail(t *testing.T) {
	for _, d := range openAll(t) {
		key := "conditions of " + d.Name()
		for _, step := range []struct {
			call        history.Call
			from, value int64
			held        bool
			was         int64
		}{
			{history.Replace, 0, 1, false, 0},
			{history.Take, 0, 0, false, 0},
			{history.Delete, 0, 0, false, 0},
			{history.Exchange, 0, 2, false, 0},
			{history.Create, 0, 3, false, 0},
			{history.Replace, 0, 4, true, 0},
			{history.Exchange, 0, 5, true, 4},
			{history.Swap, 4, 6, false, 0},
			{history.Swap, 5, 6, true, 0},
			{history.Increment, 0, 7, true, 13},
			{history.Read, 0, 0, true, 13},
			{history.Take, 0, 0, true, 13},
			{history.Read, 0, 0, false, 0},
			{history.Create, 0, 8, true, 0},
			{history.Delete, 0, 0, true, 0},
		} {
			if !d.Can(step.call) {
				step.call = history.Put
				step.held = true
			}
			out, err := d.Ask(t.Context(), history.Input{Call: step.call, Key: key, From: step.from, Value: step.value})
			if err != nil || out.Held != step.held || out.Value != step.was {
				t.Errorf("%s by %s: %+v, %v; want %v and %d", step.call, d.Name(), out, err, step.held, step.was)
			}
		}
	}
}
