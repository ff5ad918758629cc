package resp

import (
	"bytes"
	"net"
	"strconv"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

func slowConn(t *testing.T) *conn {
	t.Helper()
	near, far := net.Pipe()
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return &conn{meter: meter{activity: &activity{}}, server: &Server{}, net: near}
}

func TestSlowLogKeepsTheNewestEntriesInOrder(t *testing.T) {
	c := slowConn(t)
	const surplus = 5
	for i := range maxSlowEntries + surplus {
		c.recordSlow(&command{Row: commands.Row{Name: "get"}}, []byte(strconv.Itoa(i)), slowAfter)
	}
	entries := c.server.slow.list()
	if len(entries) != maxSlowEntries {
		t.Fatalf("%d entries, want %d", len(entries), maxSlowEntries)
	}
	for i := range entries {
		if e, want := &entries[i], i+surplus; e.id != int64(want) || e.words()[1] != strconv.Itoa(want) {
			t.Fatalf("entry %d has ID %d and words %q, want %d", i, e.id, e.words(), want)
		}
	}
}

func TestSlowLogCutsLongKeysWithoutAllocating(t *testing.T) {
	c, cmd, key := slowConn(t), &command{Row: commands.Row{Name: "get"}}, bytes.Repeat([]byte("k"), 2*maxSlowKey)
	if n := testing.AllocsPerRun(10000, func() { c.recordSlow(cmd, key, slowAfter) }); n > 0 {
		t.Errorf("%v allocations per entry", n)
	}
	if got := c.server.slow.list()[0].words()[1]; got != string(key[:maxSlowKey]) {
		t.Errorf("the key is %q", got)
	}
}
