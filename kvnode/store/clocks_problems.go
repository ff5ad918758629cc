package store

import (
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func (t *clockStatus) clockProblems(maxSkew time.Duration) []*pdpb.StoreProblem {
	p := &pdpb.StoreProblem{Kind: pdpb.ProblemClockSkew}
	switch {
	case t.skewed:
		p.What = fmt.Sprintf("its clock differs from those of the other stores by %v, more than %v, so it avoids leading",
			time.Duration(t.own-t.median)*time.Millisecond, maxSkew)
		p.Todo = "synchronize its clock (NTP)"
		if t.unconfirmed {
			p.Todo += "; if that is right, look for delays on its links to the other stores"
		}
	case t.disputed && !t.isolated && !t.delayHidesClocks():
		p.What = "its clock differs from that of the only other store that it reaches, so it refuses writes that set an expiry"
		p.Todo = "synchronize both clocks (NTP), or start a third store"
	default:
		return nil
	}
	return []*pdpb.StoreProblem{p}
}

func (t *clockStatus) linkProblems() []*pdpb.StoreProblem {
	var trips []string
	for _, l := range t.lateLinks {
		if l.roundTripMs != unmeasured {
			trips = append(trips, fmt.Sprintf("%v to store %v", time.Duration(l.roundTripMs)*time.Millisecond, l.store))
		}
	}
	if len(trips) == 0 {
		return nil
	}
	if more := len(trips) - maxLateLinksNamed; more > 0 {
		trips = append(trips[:maxLateLinksNamed], fmt.Sprintf("and %d more", more))
	}
	what := "messages reach it late: the round trip takes " + strings.Join(trips, ", ")
	if t.delayHidesClocks() {
		what += "; it cannot compare the clocks, and refuses writes that set an expiry"
	}
	return []*pdpb.StoreProblem{{
		Kind: pdpb.ProblemLinkSlow, What: what,
		Todo: "check the network between these stores for delays and congestion, and their machines for a lack of CPU",
	}}
}

// maxLateLinksNamed bounds the links that the problem link_slow lists.
const maxLateLinksNamed = 5
