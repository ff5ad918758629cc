package write_test

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestEveryKindOfWriteHasAGrowth(t *testing.T) {
	present := &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
	for _, kind := range command.Kinds() {
		if !kind.IsWrite() || kind == command.Collection || kind == command.Etcd {
			continue
		}
		plain, ifPresent := write.AddsKeys, write.AddsBytes
		if kind == command.Delete || kind == command.Expire {
			plain, ifPresent = write.AddsNothing, write.AddsNothing
		}
		if (&write.Write{Op: kind}).Growth() != plain || (&write.Write{Op: kind, Condition: present}).Growth() != ifPresent {
			t.Errorf("%s has the wrong growth", kind.Name())
		}
	}
}

func TestAPutThatExpectsALongerValueAddsNothing(t *testing.T) {
	expected := &kvpb.Condition{Is: &kvpb.Condition_Value{Value: []byte("ab")}}
	for value, want := range map[string]write.Growth{"cd": write.AddsNothing, "cde": write.AddsBytes} {
		if got := (&write.Write{Op: command.Put, Value: []byte(value), Condition: expected}).Growth(); got != want {
			t.Errorf("%q has the growth %d, want %d", value, got, want)
		}
	}
}
