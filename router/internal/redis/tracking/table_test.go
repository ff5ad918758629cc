package tracking_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
)

// fedTable is a table with one stream, which has started.
type fedTable struct {
	*tracking.Table
	stream *tracking.Stream
}

func newTable(maxBytes int) fedTable {
	table := fedTable{tracking.NewTable(maxBytes), &tracking.Stream{}}
	table.SetCurrent(table.stream, true)
	return table
}

func (t fedTable) NewClient(owner string, broadcast bool) *tracking.Client {
	return t.Table.NewClient(t.stream, owner, broadcast)
}

func key(i int) []byte { return fmt.Appendf(nil, "key:%06d", i) }

func change(table fedTable, key []byte) { table.Apply([]*kvpb.Change{{Key: key, Version: 1}}) }

// take returns all stale keys, or "all" for a flush.
func take(c *tracking.Client) (keys []string) {
	for c.Due() > 0 {
		stale, all, _ := c.Take()
		if all {
			stale = []string{"all"}
		}
		keys = append(keys, stale...)
	}
	return keys
}

func expect(t *testing.T, c *tracking.Client, want ...string) {
	t.Helper()
	if got := take(c); !slices.Equal(got, want) {
		t.Fatalf("safety violation: got %.10q, want %q", got, want)
	}
}

func TestAKeyStaysTrackedWhenOtherClientsLeave(t *testing.T) {
	for leaving := range 3 {
		table := newTable(1 << 20)
		clients := []*tracking.Client{table.NewClient("", false), table.NewClient("", false), table.NewClient("", false)}
		for _, c := range clients {
			c.WillRead([]byte("a"))
		}
		clients[leaving].Close()
		change(table, []byte("a"))
		for _, c := range slices.Delete(clients, leaving, leaving+1) {
			expect(t, c, "a")
		}
		if s := table.Stats(); s.Keys+s.Entries+s.Bytes != 0 {
			t.Errorf("the table keeps %+v", s)
		}
	}
}

func TestAFullTableFlushesItsLargestClient(t *testing.T) {
	const maxBytes = 64 << 10
	for _, broadcast := range []bool{false, true} {
		table := newTable(maxBytes)
		small, large := table.NewClient("", false), table.NewClient("", broadcast)
		small.WillRead([]byte("a"))
		if broadcast {
			large.AddPrefixes([]string{"key:"})
		}
		for i := range 1000 {
			change(table, key(i))
			large.WillRead(key(i))
			if used := table.Stats().Bytes; used > maxBytes {
				t.Fatalf("the table holds %d bytes", used)
			}
		}
		expect(t, large, "all")
		change(table, []byte("a"))
		expect(t, small, "a")
		if flushes := table.Stats().Flushes[tracking.Full]; flushes != 1 {
			t.Errorf("%d flushes", flushes)
		}
	}
}

func TestPrefixesTakeAtMostHalfOfTheTable(t *testing.T) {
	table := newTable(4 << 10)
	c := table.NewClient("", true)
	if c.AddPrefixes([]string{"a", string(make([]byte, 2<<10))}) || len(c.Prefixes()) > 0 {
		t.Errorf("it has added %q", c.Prefixes())
	}
}

func TestNoPrefixMatchesTheLibrariesOfFunctions(t *testing.T) {
	table := newTable(1 << 20)
	c := table.NewClient("", true)
	c.AddPrefixes([]string{""})
	change(table, []byte("__db:__functions__"))
	change(table, []byte("a"))
	expect(t, c, "a")
}

func TestPrefixesAreFlushedAgainWhileChangesAreMissing(t *testing.T) {
	table := newTable(1 << 20)
	plain, broadcast := table.NewClient("", false), table.NewClient("", true)
	table.RepeatFlush()
	expect(t, broadcast)
	table.SetCurrent(table.stream, false)
	expect(t, plain, "all")
	expect(t, broadcast, "all")
	table.RepeatFlush()
	expect(t, plain)
	expect(t, broadcast, "all")
}

func TestTheTableCountsItsMemory(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	const keys = 60_000 // the maps have just grown
	table := newTable(1 << 30)
	c, before := table.NewClient("", false), heap()
	for i := range keys {
		c.WillRead(key(i))
		change(table, key(i))
	}
	if used, counted := heap()-before, table.Stats().Bytes; used > counted || used < counted/2 {
		t.Errorf("it uses %d bytes and counts %d", used, counted)
	}
	if stale := take(c); len(stale) != keys {
		t.Errorf("%d stale keys", len(stale))
	}
}

func TestAFullTableFlushesTheUserThatHoldsTheMost(t *testing.T) {
	table := newTable(64 << 10)
	bob := table.NewClient("bob", false)
	for i := range 50 {
		bob.WillRead(key(i))
	}
	for range 100 { // each is smaller than bob's
		ann := table.NewClient("ann", false)
		for i := range 10 {
			ann.WillRead(key(i))
		}
	}
	change(table, key(1))
	expect(t, bob, string(key(1)))
	if table.Stats().Flushes[tracking.Full] == 0 {
		t.Error("the table was never full")
	}
}

func TestAStreamThatFailsFlushesOnlyItsOwnClients(t *testing.T) {
	table := newTable(1 << 20)
	other := fedTable{table.Table, &tracking.Stream{}}
	table.SetCurrent(other.stream, true)
	own, spared := table.NewClient("", true), other.NewClient("", true)
	table.SetCurrent(table.stream, false)
	table.RepeatFlush()
	spared.WillRead(key(1))
	expect(t, own, "all")
	expect(t, spared)
}
