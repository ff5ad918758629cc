package parts_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// tableOf divides the hashes evenly among shards of one range version.
func tableOf(t *testing.T, version uint64, shards ...uint64) *routes.Table {
	t.Helper()
	u := &pdpb.RouteUpdate{Full: true}
	for i, r := range partition.Even(len(shards)) {
		u.Routes = append(u.Routes, &pdpb.Route{
			Shard: shards[i], Range: &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)}, Epoch: &metapb.Epoch{Version: version},
		})
	}
	var c routes.Cache
	if err := c.Apply(u); err != nil {
		t.Fatal(err)
	}
	return c.Table()
}

const writes = 20

func newBatch() *parts.Batch {
	r := &kvpb.BatchWriteRequest{}
	for i := range writes {
		r.Writes = append(r.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: fmt.Append(nil, i)}}})
	}
	return parts.NewBatch(r, 1<<20)
}

// written answers each write of a part with a version.
func written(p *parts.BatchPart, version uint64) *kvpb.Response {
	r := &kvpb.BatchWriteResponse{}
	for range p.Request.Writes {
		r.Answers = append(r.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: &kvpb.PutResponse{Version: version}}})
	}
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: r}}
}

func TestEachChildGetsItsOwnWritesAndTheParentsDoubt(t *testing.T) {
	b, children := newBatch(), tableOf(t, 2, 2, 3)
	doubt := &parts.Doubt{}
	b.Moved(b.Next(tableOf(t, 1, 1))[0], doubt)
	n := 0
	for _, p := range b.Next(children) {
		for _, w := range p.Request.Writes {
			if key := w.GetPut().Key; parts.PinOf(children.Find(key)) != p.Pin || p.Doubt != doubt {
				t.Errorf("the key %s goes to %v with the doubt %v", key, p.Pin, p.Doubt)
			}
			n++
		}
		b.Answered(p, written(p, 1))
	}
	if n != writes || len(b.Response().GetBatchWrite().GetAnswers()) != writes {
		t.Errorf("%d writes were sent; the response is %v", n, b.Response())
	}
}

// The parent would answer a second command of the sequence with the outcome of the first.
func TestAParentThatReturnsGetsTheBatchAsOneCommand(t *testing.T) {
	for name, end := range map[string]func(*parts.Batch, *parts.BatchPart){
		"moves":       func(b *parts.Batch, p *parts.BatchPart) { b.Moved(p, nil) },
		"is answered": func(b *parts.Batch, p *parts.BatchPart) { b.Answered(p, written(p, 1)) },
	} {
		b, parent := newBatch(), tableOf(t, 3, 1)
		halves := b.Next(tableOf(t, 2, 2, 3))
		b.Moved(halves[0], nil)
		if early := b.Next(parent); len(early) > 0 || b.Response() != nil {
			t.Fatalf("%d parts start while the other half is in flight", len(early))
		}
		end(b, halves[1])
		whole := b.Next(parent)
		if len(whole) != 1 || len(whole[0].Request.Writes) != writes {
			t.Fatalf("the other half %s: the parts are %v", name, whole)
		}
		b.Answered(whole[0], written(whole[0], 2))
		for _, a := range b.Response().GetBatchWrite().Answers {
			if a.GetPut().GetVersion() != 2 {
				t.Errorf("the other half %s: %v is not the parent's answer", name, a)
			}
		}
	}
}

func TestARefusalOfTheParentHidesNoEffectOfAChild(t *testing.T) {
	b := newBatch()
	thirds := b.Next(tableOf(t, 2, 2, 3, 4))
	b.Answered(thirds[0], written(thirds[0], 1))
	b.Answered(thirds[1], kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "late")))
	b.Moved(thirds[2], nil)
	b.Answered(b.Next(tableOf(t, 3, 1))[0], kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "full")))
	refused := 0
	for _, a := range b.Response().GetBatchWrite().Answers {
		if a.GetError().GetKind() == kvpb.Kind_KIND_REFUSED {
			refused++
		}
	}
	if want := len(thirds[2].Request.Writes); refused != want {
		t.Errorf("%d writes are refused, want %d", refused, want)
	}
}
