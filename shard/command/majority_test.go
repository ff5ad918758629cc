package command

import (
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestSetMajoritySyncIsValidOnlyAloneInABoundaryEntryOfItsLevel(t *testing.T) {
	on, boundary := MajorityOn.Command(), Header{Level: level.MajoritySync, Boundary: true}
	if _, got, err := decode(encode(boundary, []Command{on})); err != nil || got[0].Kind != SetMajoritySync || got[0].Number != on.Number {
		t.Fatalf("%+v, %v", got, err)
	}
	for name, entry := range map[string][]byte{
		"below its level":      encode(Header{Level: level.MajoritySync - 1, Boundary: true}, []Command{on}),
		"without the flag":     encode(Header{Level: level.MajoritySync}, []Command{on}),
		"with another command": encode(boundary, []Command{on, {Kind: Tick}}),
		"an unknown stage":     encode(boundary, []Command{(MajorityEnding + 1).Command()}),
		"a negative stage":     encode(boundary, []Command{{Kind: SetMajoritySync, Number: -1}}),
		"with a key":           encode(boundary, []Command{{Kind: SetMajoritySync, Key: []byte("k")}}),
	} {
		if _, _, err := decode(entry); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheStagesHaveTheNumbersThatStoresReport(t *testing.T) {
	for stage, want := range map[MajoritySync]metapb.MajoritySync{
		MajorityOff:    metapb.MajoritySync_MAJORITY_SYNC_UNSPECIFIED,
		MajorityOn:     metapb.MajoritySync_MAJORITY_SYNC_ON,
		MajorityEnding: metapb.MajoritySync_MAJORITY_SYNC_ENDING,
	} {
		if got := metapb.MajoritySync(stage); got != want {
			t.Errorf("%v is reported as %v", stage, got)
		}
	}
}
