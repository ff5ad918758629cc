package importer

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAListOfDifferencesKeepsItsPairAndKeysOfAnyLength(t *testing.T) {
	path, pair := filepath.Join(t.TempDir(), "suspects"), describePair("abc", 7)
	want := []Key{{Database: 0, Name: "# a\n"}, {Database: 15, Name: strings.Repeat("k", 100_000)}}
	list, err := createKeyList(path)
	if err == nil {
		err = list.save(pair, []Mismatch{{Key: want[0]}, {Key: want[1]}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if keys, listed, err := readKeyList(path); err != nil || listed != pair || !slices.Equal(keys, want) {
		t.Errorf("it has %d keys of %q: %v", len(keys), listed, err)
	}
}
