package optimistic

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/write"
)

func randomEdits(r *rand.Rand) (requests []*kvpb.Request) {
	for range r.IntN(5) {
		text := fmt.Append(nil, r.IntN(1000))
		setRange := writeOn("a", write.Write{Op: command.SetRange, Number: r.Int64N(12), Value: text})
		choices := []*kvpb.Request{
			setRange, setRange, getRequest([]byte("a")),
			writeOn("a", write.Write{Op: command.SetBit, Number: r.Int64N(200), Value: fmt.Append(nil, r.IntN(2))}),
			writeOn("a", write.Write{Op: command.Append, Value: text}),
			writeOn("a", write.Write{Op: command.Put, Value: text, ReturnPrevious: true}),
			writeOn("a", write.Write{Op: command.Expire, Expiry: never, ReturnPrevious: true}),
		}
		requests = append(requests, choices[r.IntN(len(choices))])
	}
	return requests
}

func shownValues(responses []*kvpb.Response) (text string) {
	for _, r := range responses {
		text += fmt.Sprintf("%q%q ", r.GetGet().GetValue(), write.ResultOf(r).Previous.GetValue())
	}
	return text
}

func TestEditsInPlaceChangeNoEarlierResponseAndCanBeUndone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, direct, r := newCluster(t), fsmtest.NewStore(fsmtest.Options{}), rand.New(rand.NewPCG(1, 1))
		for range 200 {
			var got, want []*kvpb.Response
			kept, undone := append(randomEdits(r), randomEdits(r)...), randomEdits(r)
			for _, request := range kept {
				want = append(want, direct.Do(request))
			}
			c.hold("a")
			first := c.start("a", func(tx *Tx) error {
				for i, request := range kept {
					response, err := tx.Do(request)
					if err != nil {
						return err
					}
					got = append(got, response)
					if i == 2 {
						_ = tx.Atomically(func() error { return errors.Join(sends(undone...)(tx), errPlanned) })
					}
				}
				return nil
			})
			<-c.start("a", func(tx *Tx) error { return errors.Join(sends(undone...)(tx), errPlanned) })
			if err := <-first; err != nil {
				t.Fatal(err)
			}
			got = append(got, c.data.Do(getRequest([]byte("a"))))
			want = append(want, direct.Do(getRequest([]byte("a"))))
			if shownValues(got) != shownValues(want) {
				t.Fatalf("safety violation: the values are\n%s, want\n%s", shownValues(got), shownValues(want))
			}
		}
	})
}
