package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/keys"
)

// The stored clusters of the end-to-end tests have no open transaction, so this test alone keeps
// the records of level 6 from changing.
func TestOpenTransactionsAreStoredAsAtLevel6(t *testing.T) {
	h := stepHarness(t)
	h.expect(0, prepareOf(1, incrementOf("k"), readOf("r")))
	h.expectDecision(true, decideOf(3, 1, incrementOf("home")))
	h.expectDecision(false, abortOf(2))
	h.commit()
	it, err := h.view.Iterate(keys.Txn.Bounds())
	h.must(err)
	defer it.Close()
	var got []string
	for ok := it.First(); ok; ok = it.Next() {
		got = append(got, fmt.Sprintf("%x %x", it.Key(), it.Value()))
	}
	want := []string{
		"74640000000002000000000000000000000000000000 0100f02ee807",         // an abort
		"74648000000003000000000000000000000000000000 0101f02ee80707000000", // a commit
		"74700100000000000000000000000000000000 07000000e80701178000000100000000000000000000000000000000000080f02e" + // a part
			"0000000000000000000002020300016b0211080172",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the records are %q", got)
	}
}
