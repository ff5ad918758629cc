package pd

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOneOfConcurrentStopsIsGrantedAndSurvivesAFailover(t *testing.T) {
	a := startOn(t, member.Client(t), Config{Name: "a", Shards: 2, InitialStores: 3})
	waitLeads(t, a)
	b := startOn(t, member.Client(t), Config{Name: "b"})
	drivers := []string{a.Addr(), b.Addr()}
	for i := range 3 {
		startStore(t, drivers, fmt.Sprint("dir-", i))
	}
	c := open(t, drivers...)
	waitRunning(t, c, 2)
	obstacle := func(store uint64) string {
		resp, err := c.Placement().GrantStop(slowCall(t), store)
		if err != nil {
			t.Error(err)
		}
		return resp.GetObstacle()
	}

	granted := make(chan uint64, 3)
	var callers sync.WaitGroup
	for store := uint64(1); store <= 3; store++ {
		callers.Go(func() {
			if obstacle(store) == "" {
				granted <- store
			}
		})
	}
	callers.Wait()
	if len(granted) != 1 {
		t.Fatalf("%d stores may stop", len(granted))
	}
	holder := <-granted
	other, held := holder%3+1, fmt.Sprintf("store %d holds the grant", holder)

	a.stop(t)
	waitRunning(t, c, 2)
	why, err := c.Placement().Why(slowCall(t), &pdpb.WhyRequest{Store: other})
	if got := obstacle(other); !strings.Contains(got, held) || !strings.Contains(why.String(), held) {
		t.Errorf("the next driver says %q, and explains %v, %v", got, why, err)
	}
	wantError(t, c.Placement().ReleaseStop(slowCall(t), other), "is held by store")
	if err := c.Placement().ReleaseStop(slowCall(t), holder); err != nil {
		t.Fatal(err)
	}
	if got := obstacle(other); got != "" {
		t.Errorf("after the release: %s", got)
	}
}
