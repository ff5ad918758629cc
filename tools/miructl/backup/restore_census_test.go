package backup

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestACensusNoticesTheDeletionOfAKeyThatExpiresSoon(t *testing.T) {
	ctx, kv, at := t.Context(), clustertest.New(t).Client, Directory(t.TempDir())
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(kv.Put(ctx, []byte("lock"), nil, client.TTL(5*time.Minute)))
	m, err := Create(ctx, kv, at, Options{}, new(bulk.Progress))
	must(nil, err)
	census, err := TakeCensus(ctx, m.In(at), Selection{}, time.Now().Add(time.Hour), new(bulk.Progress))
	must(nil, err)
	for _, want := range []bool{true, false} {
		if same, err := census.Matches(ctx, kv, nil); same != want || err != nil {
			t.Errorf("the census matches: %t, %v; want %t", same, err, want)
		}
		must(kv.Delete(ctx, []byte("lock")))
	}
}
