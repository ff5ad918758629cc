package fsm

import (
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func TestStatesRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := rapid.Uint64()
		want := State{
			Generation: rapid.Uint32().Draw(t, "generation"),
			Applied:    raftlog.Position{Index: number.Draw(t, "index"), Term: number.Draw(t, "term")},
			Sequence:   number.Draw(t, "sequence"),
			Time:       number.Draw(t, "time"),
			Level:      level.First,
		}
		if rapid.Bool().Draw(t, "raised") {
			want.Level, want.VersionBase = level.Newest, number.Draw(t, "version base")
			want.MajoritySync = command.MajoritySync(rapid.IntRange(0, int(command.MajorityEnding)).Draw(t, "majority sync"))
		}
		got, err := parseState(want.encode())
		if err != nil || got != want {
			t.Fatalf("%+v came back as %+v, %v", want, got, err)
		}
	})
}

func TestConfigurationsRoundTrip(t *testing.T) {
	want := Configuration{Index: 300, Fence: command.Fence{Term: 1 << 40, Number: 7}, Departed: []ident.PeerID{9, 1 << 50}, ConfState: raftmsg.ConfState{
		Voters: []uint64{1, 2, 1 << 60}, Learners: []uint64{4}, VotersOutgoing: []uint64{1, 5}, AutoLeave: true,
	}}
	b := want.encode()
	got, err := parseConfiguration(b)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v came back as %+v, %v", want, got, err)
	}
}

// Data from a later version must not be reported as corrupt.
func TestNewerFormatsAreReportedAsNewer(t *testing.T) {
	parsers := map[string]func([]byte) error{
		"record":        func(b []byte) error { _, err := keys.ParseRecord(b); return err },
		"state":         func(b []byte) error { _, err := parseState(b); return err },
		"configuration": func(b []byte) error { _, err := parseConfiguration(b); return err },
		"plan":          func(b []byte) error { _, err := parsePlan(b); return err },
	}
	for name, parse := range parsers {
		t.Run(name, func(t *testing.T) {
			if err := parse([]byte{StateFormat + 1, 1, 2, 3}); !errors.Is(err, keys.ErrNewerFormat) {
				t.Errorf("a newer format: %v", err)
			}
			for _, b := range [][]byte{nil, {0}, {1}} {
				if err := parse(b); err == nil || errors.Is(err, keys.ErrNewerFormat) {
					t.Errorf("%x: %v", b, err)
				}
			}
		})
	}
}

func TestBootstrappedSpaceLoads(t *testing.T) {
	e, view := emptySpace(t)
	defer view.Release()
	if _, _, err := Load(view); err == nil {
		t.Error("an empty space loads")
	}
	state := State{Generation: 3, Applied: raftlog.Position{Index: 10, Term: 3 << 32}, Sequence: 5, Level: level.First}
	conf := Configuration{Index: 10, ConfState: raftmsg.ConfState{Voters: []uint64{1, 2, 3}}}
	b := e.NewBatch()
	defer b.Release()
	if err := Bootstrap(b, view.Space(), state, conf); err != nil {
		t.Fatal(err)
	}
	if err := e.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	gotState, gotConf, err := Load(view)
	if err != nil || gotState != state || !reflect.DeepEqual(gotConf, conf) {
		t.Fatalf("%+v and %+v came back as %+v and %+v, %v", state, conf, gotState, gotConf, err)
	}
}

func TestAStateOfTheFirstFormatHasNoLastLeader(t *testing.T) {
	s := State{Generation: 3, Sequence: 9, Time: 7, Level: level.First}
	s.Applied.Index, s.Applied.Term = 5, 4
	old := append([]byte{1}, s.encode()[1:stateBytes1]...)
	if got, err := parseState(old); err != nil || got != s {
		t.Errorf("%+v, %v; want %+v", got, err, s)
	}
	s.LastLeader = LastLeader{Term: 4, Leader: 12}
	if got, err := parseState(s.encode()); err != nil || got != s {
		t.Errorf("%+v, %v; want %+v", got, err, s)
	}
}
