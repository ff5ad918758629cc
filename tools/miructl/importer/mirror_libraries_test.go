package importer

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
)

func TestAMirrorFindsAndRepairsEveryKindOfDifferenceInLibraries(t *testing.T) {
	s, to := startRedis(t), clustertest.New(t)
	s.do("set", "k", "v")
	m, key := copyToShop(t, s, to), functionkey.Of(shop)
	expect := func(want string) []Mismatch {
		t.Helper()
		all := check[[]Mismatch](t)(m.CompareAll(t.Context()))
		// A comparison of listed keys includes the libraries too.
		for _, found := range [][]Mismatch{all, check[[]Mismatch](t)(m.Compare(t.Context(), nil))} {
			got := ""
			for _, mismatch := range found {
				got += fmt.Sprintf("%s%s %s; ", mismatch.Name, mismatch.Library, mismatch.Problem)
			}
			if got != want {
				t.Fatalf("found %q, want %q", got, want)
			}
		}
		return all
	}
	repair := func(found []Mismatch) {
		t.Helper()
		expectMismatches(t, check[[]Mismatch](t)(m.Repair(t.Context(), found)))
		expect("")
	}
	same := "#!lua\t\"name=same\"\nredis.register_function('same', function() end)"
	for _, source := range []string{same, libraryOf("changed", "2"), libraryOf("missing", "1")} {
		s.do("function", "load", source)
	}
	held := [][]byte{[]byte(same), []byte(libraryOf("changed", "1")), []byte(libraryOf("surplus", "1"))}
	check[client.Write](t)(to.Put(t.Context(), key, rdb.EncodeLibraries(held)))
	repair(expect("changed has other code than in Redis; missing is missing; surplus is not in Redis; "))

	s.do("function", "flush")
	repair(expect("changed is not in Redis; missing is not in Redis; same is not in Redis; "))
	check[client.Write](t)(to.Put(t.Context(), key, []byte("no payload")))
	repair(expect("(unreadable) is not in Redis; "))
	if _, found, err := to.Get(t.Context(), key); found || err != nil {
		t.Errorf("the key of the libraries remains: %v", err)
	}
}

func TestAListOfDifferencesHasNoLineForALibrary(t *testing.T) {
	path := filepath.Join(t.TempDir(), "suspects")
	if err := check[keyList](t)(createKeyList(path)).save(describePair("abc", 7), []Mismatch{{Library: "lib"}}); err != nil {
		t.Fatal(err)
	}
	if keys, _, err := readKeyList(path); err != nil || len(keys) > 0 {
		t.Errorf("it has %v: %v", keys, err)
	}
}
