package command

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

func drawCommand(t *rapid.T) Command {
	if rapid.IntRange(0, 9).Draw(t, "fence") == 0 {
		number := rapid.Uint64()
		return Command{Kind: RaiseFence, Fence: Fence{Term: number.Draw(t, "term"), Number: number.Draw(t, "number")}}
	}
	c := drawWrite(t, rapid.SampledFrom([]Kind{
		Put, Put, Put, Delete, Increment, IncrementFloat, Append, SetRange, Expire, Batch, DeleteRange, Reap, Tick,
	}).Draw(t, "kind"))
	if rapid.Bool().Draw(t, "session") {
		c.Session = Session{
			Client: rapid.Uint64Range(1, 1<<64-1).Draw(t, "client"), Sequence: rapid.Uint64Range(1, 1<<64-1).Draw(t, "sequence"),
			AnsweredBelow: rapid.Uint64().Draw(t, "answered"), FirstSent: rapid.Uint64().Draw(t, "first sent"),
		}
	}
	return c
}

func drawWrite(t *rapid.T, kind Kind) Command {
	c := Command{Kind: kind}
	if kind == Tick {
		return c
	}
	bytes := func(least, most int, what string) []byte {
		return rapid.SliceOfN(rapid.Byte(), least, most).Draw(t, what)
	}
	c.ReturnPrevious = rapid.Bool().Draw(t, "previous")
	switch kind {
	case Put, IncrementFloat, Append:
		c.Value = bytes(0, 200, "value")
	case Increment:
		c.Number = rapid.Int64().Draw(t, "delta")
	case SetRange:
		c.Value, c.Number = bytes(0, 200, "value"), rapid.Int64Range(0, MaxValue-200).Draw(t, "offset")
	case Expire:
		c.When = When(rapid.IntRange(int(Always), int(IfExpiresSooner)).Draw(t, "when"))
	case DeleteRange:
		c.Value, c.Number = bytes(0, 40, "end"), rapid.Int64Range(1, MaxDeletes).Draw(t, "limit")
	case Batch:
		c.Atomic = rapid.Bool().Draw(t, "atomic")
		for range rapid.IntRange(1, 6).Draw(t, "writes") {
			c.Writes = append(c.Writes, drawWrite(t, rapid.SampledFrom([]Kind{
				Put, Delete, Increment, IncrementFloat, Append, SetRange, Expire,
			}).Draw(t, "kind of write")))
		}
		return c
	}
	if kind == Put || kind == Expire {
		last := map[Kind]int{Put: int(AsBefore), Expire: int(Until)}[kind]
		c.Expiry.Lifetime = Lifetime(rapid.IntRange(int(Forever), last).Draw(t, "lifetime"))
		if l := c.Expiry.Lifetime; l == For || l == Until {
			c.Expiry.Ms = rapid.Uint64Range(1, MaxTime).Draw(t, "ms")
		}
	}
	if kind == DeleteRange {
		c.Key = bytes(0, 40, "start")
		return c
	}
	c.Key = bytes(1, 40, "key")
	c.Condition.Guard = Guard(rapid.IntRange(int(Unguarded), int(IfValue)).Draw(t, "guard"))
	if kind == Reap {
		c.Condition.Guard = IfVersion
	}
	switch c.Condition.Guard {
	case IfVersion:
		c.Condition.Version = rapid.Uint64().Draw(t, "version")
	case IfValue:
		c.Condition.Value = bytes(0, 40, "expected")
	}
	return c
}

func encode(h Header, commands []Command) []byte {
	h.Count = len(commands)
	entry := AppendHeader(nil, h)
	for i := range commands {
		entry = commands[i].AppendTo(entry)
	}
	return entry
}

func decode(entry []byte) (Header, []Command, error) {
	h, d, err := Decode(entry)
	if err != nil {
		return h, nil, err
	}
	var commands []Command
	var c Command
	for d.Next(&c) {
		commands = append(commands, c)
	}
	return h, commands, d.Err()
}

func TestEntriesRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := Header{
			Proposer: ident.PeerID(rapid.Uint64().Draw(t, "proposer")),
			First:    rapid.Uint64().Draw(t, "first"),
			Time:     rapid.Uint64().Draw(t, "time"),
			Level:    rapid.SampledFrom([]level.Level{level.First, level.Newest}).Draw(t, "level"),
		}
		var commands []Command
		bound := 0
		for range rapid.IntRange(0, 20).Draw(t, "count") {
			commands = append(commands, drawCommand(t))
			bound += commands[len(commands)-1].Size()
		}
		entry := encode(h, commands)
		if head := len(AppendHeader(nil, Header{Proposer: h.Proposer, First: h.First, Time: h.Time, Count: len(commands), Level: h.Level})); len(entry)-head > bound {
			t.Fatalf("Size promised at most %d bytes, AppendTo took %d", bound, len(entry)-head)
		}
		got, decoded, err := decode(entry)
		if err != nil {
			t.Fatal(err)
		}
		h.Count = len(commands)
		if got != h {
			t.Fatalf("header %+v became %+v", h, got)
		}
		for i := range commands {
			want := normal(commands[i])
			if !reflect.DeepEqual(normal(decoded[i]), want) {
				t.Fatalf("command %+v became %+v", want, decoded[i])
			}
		}
	})
}

// normal makes nil and empty slices equal: the wire does not tell them apart.
func normal(c Command) Command {
	c.Key = append([]byte{}, c.Key...)
	c.Value = append([]byte{}, c.Value...)
	c.Condition.Value = append([]byte{}, c.Condition.Value...)
	writes := make([]Command, len(c.Writes))
	for i := range c.Writes {
		writes[i] = normal(c.Writes[i])
	}
	c.Writes = writes
	return c
}

func TestInvalidEntriesAreRejected(t *testing.T) {
	good := encode(Header{Proposer: 1, First: 1, Time: 1}, []Command{{Kind: Put, Key: []byte("k"), Value: []byte("v")}})
	newer := bytes.Clone(good)
	newer[0] = Format + 1
	if _, _, err := decode(newer); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("an entry of a later version: %v", err)
	}
	for n := range good {
		if _, _, err := decode(good[:n]); !errors.Is(err, ErrMalformed) {
			t.Errorf("an entry cut after %d of %d bytes: %v", n, len(good), err)
		}
	}
	if _, _, err := decode(append(bytes.Clone(good), 0)); !errors.Is(err, ErrMalformed) {
		t.Errorf("an entry with a byte behind its end: %v", err)
	}
	empty := encode(Header{Proposer: 1, First: 1}, []Command{{Kind: Put, Value: []byte("v")}})
	if _, _, err := decode(empty); !errors.Is(err, ErrMalformed) {
		t.Errorf("a command without a key: %v", err)
	}
}

// Entries of the first format keep their meaning and cannot use later features.
func TestTheFirstFormatIsRead(t *testing.T) {
	commands := []Command{
		{Kind: Put, Key: []byte("k"), Value: []byte("v"), Condition: Condition{Guard: IfVersion, Version: 9}, ReturnPrevious: true},
		{Kind: Increment, Key: []byte("n"), Number: -3},
	}
	entry := encode(Header{Proposer: 1, First: 1, Time: 1}, commands)
	entry[0] = 1
	if _, got, err := decode(entry); err != nil || !reflect.DeepEqual(normal(got[1]), normal(commands[1])) {
		t.Errorf("%+v, %v", got, err)
	}
	later := encode(Header{Proposer: 1, First: 1, Time: 1}, []Command{{Kind: Append, Key: []byte("k"), Value: []byte("v")}})
	later[0] = 1
	if _, _, err := decode(later); !errors.Is(err, ErrMalformed) {
		t.Errorf("a command that the first format lacks: %v", err)
	}
}

func TestABatchInABatchIsMalformed(t *testing.T) {
	inner := Command{Kind: Batch, Writes: []Command{{Kind: Delete, Key: []byte("k")}}}
	entry := encode(Header{Proposer: 1, First: 1}, []Command{{Kind: Batch, Writes: []Command{inner}}})
	if _, _, err := decode(entry); !errors.Is(err, ErrMalformed) {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode(Header{Proposer: 7, First: 1 << 40, Time: 5}, []Command{
		{Kind: Put, Key: []byte("k"), Value: []byte("v"), Condition: Condition{Guard: IfValue, Value: []byte("w")}},
		{Kind: RaiseFence, Fence: Fence{Term: 300, Number: 2}},
		{Kind: Increment, Key: []byte("n"), Number: -3},
		{Kind: SetRange, Key: []byte("k"), Number: 7, Value: []byte("v"), Session: Session{Client: 1, Sequence: 2, AnsweredBelow: 1, FirstSent: 5}},
		{Kind: Batch, Atomic: true, Writes: []Command{
			{Kind: Put, Key: []byte("k"), Expiry: Expiry{Lifetime: For, Ms: 9}}, {Kind: Expire, Key: []byte("k"), When: IfLater},
		}},
		{Kind: DeleteRange, Key: []byte("a"), Value: []byte("b"), Number: 10},
		{Kind: Reap, Key: []byte("k"), Condition: Condition{Guard: IfVersion, Version: 9}},
		{Kind: Tick},
		{Kind: Delete, Key: []byte("d"), Condition: Condition{Guard: IfVersion, Version: 9}, ReturnPrevious: true},
	}))
	f.Add([]byte{Format})
	f.Fuzz(func(t *testing.T, entry []byte) {
		h, commands, err := decode(entry)
		if err != nil {
			return
		}
		again, decoded, err := decode(encode(h, commands))
		if err != nil || again != h || len(decoded) != len(commands) {
			t.Fatalf("%+v %v did not survive: %+v %v (%v)", h, commands, again, decoded, err)
		}
	})
}
