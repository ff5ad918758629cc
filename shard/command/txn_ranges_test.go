package command

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestSpansHaveExactlyTheKeysOfTheirRanges(t *testing.T) {
	bounds := []string{"", "a", "b", "b\x00", "c", "d", "e"}
	rapid.Check(t, func(t *rapid.T) {
		c := Command{Kind: LargeTxn, Number: rapid.Int64Range(0, 4).Draw(t, "ranges")}
		for range c.Number {
			start, end := rapid.SampledFrom(bounds).Draw(t, "start"), rapid.SampledFrom(bounds).Draw(t, "end")
			c.Writes = append(c.Writes, Command{Kind: CompareCount, Key: []byte(start), Value: []byte(end)})
		}
		covered := func(key string) bool {
			return slices.ContainsFunc(c.Writes, func(r Command) bool { return string(r.Key) <= key && (len(r.Value) == 0 || key < string(r.Value)) })
		}
		for i, key := range bounds {
			first, found := c.Spans().First(key)
			at := slices.IndexFunc(bounds[i:], covered)
			if c.Spans().Contains(key) != covered(key) || found != (at >= 0) || (found && first != bounds[i+at]) {
				t.Fatalf("from %q on, %q begins at %q", key, c.Spans(), first)
			}
		}
	})
}

func TestATransactionOnlyValidatesIfItCanChangeNothing(t *testing.T) {
	unchanged, count := Command{Kind: Compare, Condition: Condition{Guard: IfVersion}}, Command{Kind: CompareCount}
	absent, guardedPut := Command{Kind: Compare, Condition: Condition{Guard: IfAbsent}}, Command{Kind: Put, Condition: unchanged.Condition}
	for name, c := range map[string]struct {
		command Command
		want    bool
	}{
		"versions and a count":      {Command{Kind: LargeTxn, Writes: []Command{unchanged, count}}, true},
		"a write":                   {Command{Kind: LargeTxn, Writes: []Command{unchanged, guardedPut}}, false},
		"a test that reaps fields":  {Command{Kind: LargeTxn, Writes: []Command{absent, count}}, false},
		"an outcome that is stored": {Command{Kind: LargeTxn, Writes: []Command{count}, Session: Session{Client: 1}}, false},
		"a part that takes locks":   {Command{Kind: TxnPrepare, Writes: []Command{count}}, false},
	} {
		if got := c.command.OnlyValidates(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
