package bulk_test

import (
	"context"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// doubtful answers the first write of a last piece with an unknown outcome. It writes "instead" if that is set.
type doubtful struct {
	clustertest.Cluster
	instead *client.Piece
	failed  bool
}

func (d *doubtful) Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error) {
	if !p.Last || d.failed {
		return d.Cluster.Load(ctx, key, p, options...)
	}
	d.failed = true
	if d.instead != nil {
		p, options = *d.instead, nil
	}
	if w, err := d.Cluster.Load(ctx, key, p, options...); err != nil {
		return w, err
	}
	return client.Write{}, unknown
}

func TestALoadInDoubtDoesNotTakeAnotherCollectionForItsOwn(t *testing.T) {
	ours, theirs := []client.Element{{[]byte("ours")}}, []client.Element{{[]byte("ours")}, {[]byte("theirs")}}
	for want, instead := range map[bulk.Outcome]*client.Piece{bulk.Written: nil, bulk.Unfinished: {Type: client.TypeList, Last: true, Elements: theirs}} {
		load := &bulk.CollectionLoad{To: &doubtful{Cluster: clustertest.New(t), instead: instead}, Key: []byte("k"), Done: new(bulk.Progress)}
		if err := load.Add(t.Context(), client.Piece{Type: client.TypeList, Elements: ours}); err != nil {
			t.Fatal(err)
		}
		err := load.Add(t.Context(), client.Piece{Type: client.TypeList, Offset: 1, Last: true, Elements: ours})
		if load.Outcome != want || (err == nil) != (want == bulk.Written) {
			t.Errorf("the outcome is %d, want %d: %v", load.Outcome, want, err)
		}
	}
}
