package command

import (
	"encoding/hex"
	"errors"
	"testing"

	"github.com/miruvor/miruvor/shard/internal/past"
)

func txnParts() (compare, read, put Command) {
	k := []byte("k")
	return Command{Kind: Compare, Key: k, Condition: Condition{Guard: IfVersion, Version: 5}},
		Command{Kind: Read, Key: k, ReturnPrevious: true}, Command{Kind: Put, Key: k, Value: k}
}

func TestATxnKeepsItsBytesAndNeedsTheThirdLevel(t *testing.T) {
	compare, read, put := txnParts()
	txn := Command{Kind: Txn, Atomic: true, Number: 2, Writes: []Command{compare, put, read}}
	const want = "040000000001" + "0f80000203" + "1003016b05" + "0100016b016b" + "1108016b"
	if got := hex.EncodeToString(encode(Header{Level: txn.Level()}, []Command{txn})); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if _, _, err := decode(encode(Header{Level: past.Replicated}, []Command{txn})); !errors.Is(err, ErrMalformed) {
		t.Errorf("at level 2: %v", err)
	}
}

func TestMisplacedPartsOfATxnAreMalformed(t *testing.T) {
	compare, read, put := txnParts()
	txn := func(elseAt int64, parts ...Command) Command { return Command{Kind: Txn, Number: elseAt, Writes: parts} }
	for i, c := range []Command{
		compare,
		read,
		{Kind: Batch, Writes: []Command{read}},
		{Kind: Batch, Writes: []Command{txn(1, put)}},
		txn(0),
		txn(2, put),
		txn(-1, put),
		txn(0, compare),
		txn(2, put, compare),
		txn(1, txn(1, put)),
		txn(1, Command{Kind: Compare, Key: put.Key}),
		txn(1, Command{Kind: Tick}),
	} {
		if _, _, err := decode(encode(Header{Level: past.Txn}, []Command{c})); !errors.Is(err, ErrMalformed) {
			t.Errorf("command %d: %v", i, err)
		}
	}
}
