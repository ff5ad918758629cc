package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func TestAListOfDifferencesKeepsItsPairAndKeysOfAnyLength(t *testing.T) {
	path, pair := filepath.Join(t.TempDir(), "suspects"), describePair("abc", 7)
	want := []importer.Key{{Database: 0, Name: "# a\n"}, {Database: 15, Name: strings.Repeat("k", 100_000)}}
	list, err := createKeyList(path)
	if err == nil {
		err = list.save(pair, []importer.Mismatch{{Key: want[0]}, {Key: want[1]}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if keys, listed, err := readKeyList(path); err != nil || listed != pair || !slices.Equal(keys, want) {
		t.Errorf("it has %d keys of %q: %v", len(keys), listed, err)
	}
}

func TestTheQuestionBeforeARepairHasItsNumbers(t *testing.T) {
	found := []importer.Mismatch{{Problem: "is missing"}, {Problem: "is not in Redis"}, {Problem: "is not in Redis"}}
	if got := describeRepair(found, namespaceView{Name: "shop"}); !strings.Contains(got, "copies 1 key from Redis and deletes 2 keys") || strings.Contains(got, "IN USE") {
		t.Errorf("an idle namespace: %s", got)
	}
	if got := describeRepair(found, namespaceView{Name: "shop", Writes: 3}); !strings.Contains(got, "IT IS IN USE") {
		t.Errorf("a namespace that is written: %s", got)
	}
}
