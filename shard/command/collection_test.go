package command

import (
	"errors"
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestCommandsOfCollectionsNeedTheirLevel(t *testing.T) {
	k := []byte("k")
	op := Command{Kind: Collection, Key: k, Value: make([]byte, collection.MaxOp), Number: -1} // a checksum has 64 bits
	read := Command{Kind: CollectionRead, Key: k, Value: k}
	decide := Command{
		Kind: TxnDecide, Key: []byte{}, Number: 1, Writes: []Command{{Kind: Delete, Key: k}},
		Step: &Step{Attempt: Attempt{ID: TxnID{1}}, ElseOthers: Others{HasOps: true}},
	}
	for _, c := range []Command{op, {Kind: Txn, Key: []byte{}, Writes: []Command{read}}, {Kind: Reclaim, Key: []byte{}, Value: k}, decide} {
		if _, got, err := decode(encode(Header{Level: past.Collections}, []Command{c})); err != nil || !reflect.DeepEqual(got[0], c) {
			t.Errorf("kind %d does not survive an entry: %v", c.Kind, err)
		}
		if _, _, err := decode(encode(Header{Level: past.Transactions}, []Command{c})); !errors.Is(err, ErrMalformed) {
			t.Errorf("kind %d at level 6: %v", c.Kind, err)
		}
	}
	if decide.HasOps(false) || !decide.HasOps(true) {
		t.Error("only the second branch has ops")
	}
}

func TestInvalidCommandsOfCollections(t *testing.T) {
	k := []byte("k")
	for name, c := range map[string]Command{
		"a large op":           {Kind: Collection, Key: k, Value: make([]byte, collection.MaxOp+1)},
		"no key":               {Kind: Collection},
		"the previous value":   {Kind: Collection, Key: k, ReturnPrevious: true},
		"a condition on it":    {Kind: Collection, Key: k, Condition: Condition{Guard: IfValue}},
		"an expiry":            {Kind: Collection, Key: k, Expiry: Expiry{Lifetime: For, Ms: 1}},
		"a read alone":         {Kind: CollectionRead, Key: k},
		"a read in a batch":    {Kind: Batch, Writes: []Command{{Kind: CollectionRead, Key: k}}},
		"no garbage":           {Kind: Reclaim},
		"reclaiming in a Txn":  {Kind: Txn, Writes: []Command{{Kind: Reclaim, Value: k}}},
		"reclaiming too much":  {Kind: Reclaim, Value: make([]byte, maxReclaimBytes+1)},
		"reclaiming of a user": {Kind: Reclaim, Value: k, Session: Session{Client: 1, Sequence: 1}},
	} {
		if c.Validate() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
