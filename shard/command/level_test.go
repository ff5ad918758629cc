package command

import (
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// firstLevelCommands has every kind, guard and lifetime of the first level.
func firstLevelCommands() []Command {
	k, v := []byte("key"), []byte("1.5")
	return []Command{
		{Kind: Put, Key: k, Value: v},
		{Kind: Put, Key: k, Value: v, Condition: Condition{Guard: IfAbsent}, Expiry: Expiry{Lifetime: For, Ms: 5000}},
		{Kind: Put, Key: k, Value: v, Condition: Condition{Guard: IfValue, Value: v}, Expiry: Expiry{Lifetime: AsBefore}},
		{Kind: Delete, Key: k, Condition: Condition{Guard: IfPresent}, ReturnPrevious: true},
		{Kind: Increment, Key: k, Number: -300, Session: Session{1 << 60, 9, 7, 1 << 40}},
		{Kind: RaiseFence, Fence: Fence{400, 3}},
		{Kind: IncrementFloat, Key: k, Value: v},
		{Kind: Append, Key: k, Value: v},
		{Kind: SetRange, Key: k, Value: v, Number: 200},
		{Kind: Expire, Key: k, When: IfLater, Expiry: Expiry{Lifetime: Until, Ms: 1 << 41}},
		{Kind: Batch, Atomic: true, Writes: []Command{{Kind: Put, Key: k, Value: v}, {Kind: Delete, Key: k}}},
		{Kind: DeleteRange, Key: v, Value: k, Number: 1024},
		{Kind: Reap, Key: k, Condition: Condition{Guard: IfVersion, Version: 1<<48 | 5}},
		{Kind: Tick},
	}
}

// The file was written by the encoder of commit 4484d27.
func TestCommandsOfTheFirstLevelKeepTheirBytes(t *testing.T) {
	text, err := os.ReadFile("testdata/level-1.hex")
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(string(text))
	for i, c := range firstLevelCommands() {
		h := Header{Proposer: 1 << 42, First: 1 << 40, Time: 1 << 41, Level: c.Level(), Boundary: c.Boundary()}
		if got := hex.EncodeToString(encode(h, []Command{c})); got != want[i] {
			t.Errorf("%+v is written as %s, want %s", c, got, want[i])
		}
	}
}

func TestRaiseLevelIsValidOnlyAloneInABoundaryEntryOfItsLevel(t *testing.T) {
	raise, tick := Command{Kind: RaiseLevel, Number: int64(level.Newest)}, Command{Kind: Tick}
	boundary := Header{Level: raise.Level(), Boundary: true}
	entry := encode(boundary, []Command{raise})
	if h, got, err := decode(entry); err != nil || h.Level != level.Newest || got[0].Number != raise.Number {
		t.Fatalf("%+v, %+v, %v", h, got, err)
	}
	if entry[0] != Format || !IsBoundary(entry) || IsBoundary(encode(Header{Proposer: 1}, nil)) {
		t.Errorf("wrong format or boundary flag in %x", entry)
	}
	for name, entry := range map[string][]byte{
		"in format 2":            encode(Header{}, []Command{raise}),
		"without the flag":       encode(Header{Level: level.Newest}, []Command{raise}),
		"with another command":   encode(boundary, []Command{raise, tick}),
		"in a batch":             encode(Header{Level: level.Newest}, []Command{{Kind: Batch, Writes: []Command{raise}}}),
		"above its format":       encode(boundary, []Command{{Kind: RaiseLevel, Number: raise.Number + 1}}),
		"the flag without raise": encode(boundary, []Command{tick}),
	} {
		if _, _, err := decode(entry); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSetBitNeedsTheSecondLevel(t *testing.T) {
	bit := Command{Kind: SetBit, Key: []byte("k"), Number: 8*MaxValue - 1, Value: []byte("1")}
	for _, c := range []Command{bit, {Kind: Batch, Writes: []Command{bit}}} {
		if _, _, err := decode(encode(Header{Level: level.First}, []Command{c})); !errors.Is(err, ErrMalformed) {
			t.Errorf("kind %d at level 1: %v", c.Kind, err)
		}
		if _, got, err := decode(encode(Header{Level: past.Replicated}, []Command{c})); err != nil || got[0].MinOutputSize() != MaxValue {
			t.Errorf("at level 2: %+v, %v", got, err)
		}
	}
	for _, bit.Number = range []int64{-1, 8 * MaxValue} {
		if bit.Validate() == nil {
			t.Errorf("bit %d is accepted", bit.Number)
		}
	}
}

func TestATransactionStopsAtALimitOnlyFromItsLevelOn(t *testing.T) {
	c := Command{Kind: Txn, StopsAtLimit: true, Number: 1, Writes: []Command{{Kind: Read, Key: []byte("k"), ReturnPrevious: true}}}
	_, got, err := decode(encode(Header{Level: c.Level()}, []Command{c}))
	if err != nil || c.Level() != past.LimitStops || !got[0].StopsAtLimit || got[0].ReturnPrevious || !got[0].Writes[0].ReturnPrevious {
		t.Errorf("%+v, %v", got, err)
	}
}
