package backup

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestAMergeNamesTheKeptKeysThatDiffer(t *testing.T) {
	x := newFollowed(t)
	x.fill(2500)
	x.do(words("MSET", "same", 1, "renewed", 1, "changed", 1, "was-string", 1, "deleted", 1),
		words("RPUSH", "jobs", 1, 2, 3, 4, 5), words("SADD", "same-set", 1, 2), words("SADD", "was-set", 1))
	m, err := Create(t.Context(), x.Client, x.at, Options{}, new(bulk.Progress))
	if err != nil {
		t.Fatal(err)
	}
	x.do(words("DEL", "jobs", "was-string", "deleted"))
	x.do(words("RPUSH", "jobs", 6), words("RPUSH", "was-string", 1), words("MSET", "changed", 2, "was-set", 1),
		words("EXPIRE", "renewed", 3600), words("LSET", "list", -1, "other"))
	for _, dryRun := range []bool{true, false} {
		var mu sync.Mutex
		var keys []string
		o := RestoreOptions{Merge: true, DryRun: dryRun, Differs: func(key []byte) {
			mu.Lock()
			defer mu.Unlock()
			keys = append(keys, string(key))
		}}
		got, err := Restore(t.Context(), To(x.Client), m.In(x.at), o, new(bulk.Progress))
		slices.Sort(keys)
		if err != nil || got != (Restored{Written: 1, Existing: 12}) || fmt.Sprint(keys) != "[changed jobs list was-set was-string]" {
			t.Errorf("dry run %t: %+v, and %q differ: %v", dryRun, got, keys, err)
		}
	}
}
