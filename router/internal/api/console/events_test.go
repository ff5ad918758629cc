package console

import (
	"errors"
	"net/http"
	"testing"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestBrowsersShareOneFetchOfTheEvents(t *testing.T) {
	f := open(t, noUsers(), Options{})
	f.cluster.events = []*pdpb.Event{{Id: 1, Type: pdpb.EventIssue, What: "store 2 is down", BeganMs: 1000, EndedMs: 9000, Count: 3}}
	for range 3 {
		if got := get[adminview.Events](f, "events"); len(got.Events) != 1 || got.Events[0].Remark != "3 times" {
			t.Fatalf("got %+v", got)
		}
	}
	if calls := f.cluster.called(); len(calls) != 1 {
		t.Errorf("the placement driver got %v", calls)
	}
}

func TestTheEventsSayIfThePlacementDriverIsAway(t *testing.T) {
	f := open(t, noUsers(), Options{})
	f.cluster.trouble = errors.New("no answer")
	if w := f.do("GET", apiPath+"events", ""); w.Code != http.StatusServiceUnavailable {
		t.Errorf("without a driver: status %d: %s", w.Code, w.Body)
	}
}
