package command

import (
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/partition"
)

func stepExamples() []Command {
	compare, read, put := txnParts()
	attempt := Attempt{ID: TxnID{1, 15: 2}, Home: 0x0a0b0c0d, Limit: 300}
	decide := &Step{
		Attempt: attempt, Else: true, Hash: 7, Participants: []partition.Hash{8, 9},
		ThenOthers: Others{Refused: true, ReturnedBytes: 3, Results: []byte("r")}, ElseOthers: Others{Refused: true},
	}
	return []Command{
		{Kind: LargeTxn, Quiet: true, Number: 2, Writes: []Command{compare, put, read}},
		{Kind: TxnPrepare, AsBatch: true, Atomic: true, Number: 1, Writes: []Command{put}, Step: &Step{Attempt: attempt}},
		{Kind: TxnDecide, Number: 1, Writes: []Command{read}, Step: decide},
		{Kind: TxnFinish, Step: &Step{Attempt: attempt, Hash: 7, Commit: true}},
		{Kind: TxnAbort, Step: &Step{Attempt: attempt}, Session: Session{Client: 1, Sequence: 2}},
		{Kind: TxnForget, Step: &Step{Forget: []Attempt{attempt}}},
	}
}

func TestStepsKeepTheirBytesAndNeedTheSixthLevel(t *testing.T) {
	const attempt = "01000000000000000000000000000002" + "0d0c0b0a" + "ac02"
	want := []string{
		"160000" + "01" + "0203" + "1003016b05" + "0100016b016b" + "1108016b",
		"178000" + "02" + attempt + "00000000" + "00" + "0000" + "0000" + "00" + "0101" + "0100016b016b",
		"180000" + "38" + attempt + "07000000" + "020800000009000000" + "030172" + "0000" + "00" + "0101" + "1108016b",
		"190000" + "04" + attempt + "07000000" + "00" + "0000" + "0000" + "00",
		"1a4000" + "00" + attempt + "00000000" + "00" + "0000" + "0000" + "00" + "0100000000000000020000",
		"1b0000" + "00" + hex.EncodeToString(make([]byte, 21)) + "00000000" + "00" + "0000" + "0000" + "01" + attempt,
	}
	for i, c := range stepExamples() {
		entry := encode(Header{Level: past.Transactions}, []Command{c})
		_, got, err := decode(entry)
		if err != nil || hex.EncodeToString(c.AppendTo(nil)) != want[i] || hex.EncodeToString(got[0].AppendTo(nil)) != want[i] {
			t.Errorf("kind %d is written as %x, want %s: %v", c.Kind, c.AppendTo(nil), want[i], err)
		}
		if size := len(c.AppendTo(nil)); size > c.Size() {
			t.Errorf("kind %d has %d bytes, and a bound of %d", c.Kind, size, c.Size())
		}
		if _, _, err := decode(encode(Header{Level: past.Watch}, []Command{c})); !errors.Is(err, ErrMalformed) {
			t.Errorf("kind %d at level 5: %v", c.Kind, err)
		}
		for end := range entry {
			if _, _, err := decode(entry[:end]); !errors.Is(err, ErrMalformed) {
				t.Errorf("kind %d, cut at %d: %v", c.Kind, end, err)
			}
		}
	}
}

func TestInvalidStepsAreRefused(t *testing.T) {
	_, read, put := txnParts()
	const large, prepare, decide, finish, abort, forget = 0, 1, 2, 3, 4, 5
	for name, c := range map[string]struct {
		example int
		change  func(*Command)
	}{
		"no attempt":            {finish, func(c *Command) { c.Step = nil }},
		"no ID":                 {abort, func(c *Command) { c.Step.ID = TxnID{} }},
		"a limit that wraps":    {abort, func(c *Command) { c.Step.Limit = MaxTime + 1 }},
		"a key":                 {finish, func(c *Command) { c.Key = put.Key }},
		"a session":             {finish, func(c *Command) { c.Session = Session{Client: 1, Sequence: 1} }},
		"an empty part":         {prepare, func(c *Command) { c.Writes, c.Number = nil, 0 }},
		"a read in a batch":     {prepare, func(c *Command) { c.Writes[0] = read }},
		"a step in a part":      {decide, func(c *Command) { c.Writes[0] = stepExamples()[abort] }},
		"too large results":     {decide, func(c *Command) { c.Step.ElseOthers.Results = make([]byte, MaxOthersBytes+1) }},
		"nothing to forget":     {forget, func(c *Command) { c.Step.Forget = nil }},
		"too much to forget":    {forget, func(c *Command) { c.Step.Forget = make([]Attempt, MaxForget+1) }},
		"too many operations":   {large, func(c *Command) { c.Writes = slices.Repeat([]Command{read}, MaxPartOps+1) }},
		"a Txn that is too big": {large, func(c *Command) { c.Kind, c.Writes = Txn, slices.Repeat([]Command{read}, MaxBatch+1) }},
	} {
		invalid := stepExamples()[c.example]
		c.change(&invalid)
		if invalid.Validate() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	most := Command{Kind: LargeTxn, Writes: slices.Repeat([]Command{read}, MaxTxnOps)}
	if _, _, err := decode(encode(Header{Level: past.Transactions}, []Command{most})); err != nil {
		t.Errorf("at the limit: %v", err)
	}
}

func TestMoreOperationsNeedAHigherLevel(t *testing.T) {
	reads := slices.Repeat([]Command{{Kind: Read, Key: []byte("k")}}, MaxWideOps+1)
	for _, c := range []struct {
		kind Kind
		ops  int
		want level.Level
	}{
		{TxnPrepare, MaxTxnOps, past.Transactions},
		{TxnPrepare, MaxTxnOps + 1, past.WideParts},
		{TxnDecide, MaxTxnOps + 1, past.WideParts},
		{LargeTxn, MaxWideOps, past.WideTxns},
		{LargeTxn, MaxWideOps + 1, past.WideParts},
	} {
		if got := (&Command{Kind: c.kind, Writes: reads[:c.ops]}).Level(); got != c.want {
			t.Errorf("%+v: level %d", c, got)
		}
	}
}
