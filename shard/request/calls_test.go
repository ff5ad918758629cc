package request

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
)

func TestEveryNameHasACall(t *testing.T) {
	if described, names := slices.Sorted(maps.Keys(calls)), slices.Sorted(slices.Values(Names())); !slices.Equal(described, names) {
		t.Errorf("calls has the rows\n%v, and the names are\n%v", described, names)
	}
	for name, call := range calls {
		isStep := func(word string) bool {
			return slices.Contains([]string{"page", "pin", "step", "fetch", "nodes"}, word)
		}
		if call.Access == 0 || call.Shown == "" || slices.ContainsFunc(strings.Split(call.Shown, "_"), isStep) {
			t.Errorf("%s is %+v", name, call)
		}
	}
}

func TestACallReadsOrWritesAsItsKindDoes(t *testing.T) {
	for _, kind := range kinds {
		if access := CallOf(kind.name).Access; (access == ClientRead && !kind.isRead) || (access == ClientWrite && kind.isRead) {
			t.Errorf("%s counts as %d, and isRead is %v", kind.name, access, kind.isRead)
		}
	}
	for _, name := range command.Names() {
		if CallOf(name).Access != ClientWrite {
			t.Errorf("the command %s does not count as a write", name)
		}
	}
}
