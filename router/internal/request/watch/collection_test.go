package watch_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestAWatchNamesTheTypeAndTheCommandOfACollection(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		c := h.Client(t, client.Options{})
		for _, watch := range []client.Watch{{Key: []byte("h"), WithState: true}, {WithState: true}} {
			watch.WithTypes = true
			livetest.MustLoad(t, c, "h", livetest.HashPiece(0, 1, true))
			var got []string
			for e, err := range c.Watch(livetest.Within(t, time.Minute), watch) {
				if err != nil {
					t.Fatal(err)
				}
				if e.Kind == client.EventPut {
					got = append(got, fmt.Sprintf("%v %q %q", e.Type, e.Command, e.Value))
					livetest.MustLoad(t, c, "h", livetest.HashPiece(0, 2, true))
				}
				if len(got) == 2 {
					break
				}
			}
			if want := []string{`hash "" ""`, `hash "restore" ""`}; !reflect.DeepEqual(got, want) {
				t.Errorf("%+v: got %q", watch, got)
			}
		}
	})
}
