package commands

import (
	"testing"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/shard/collection"
)

func TestAnElementBeyondTheRoundedCursorIsReturnedOnce(t *testing.T) {
	name := []byte("member")
	ofStore := collection.CursorOf(name) + 1 // the next element has the closest possible hash
	o := ScanOptions{Match: glob.Pattern("*")}
	next, items := o.filterStep(ofStore, []collection.Value{bulkValue(name)}, 1)
	if next != RoundCursor(ofStore) || len(items) != 0 {
		t.Fatalf("the first step has %d items and ends at %d", len(items), next)
	}
	o.Cursor = next
	if next, items = o.filterStep(ofStore, []collection.Value{bulkValue(name)}, 1); next != ofStore || len(items) != 1 {
		t.Errorf("the second step has %d items and ends at %d", len(items), next)
	}
}
