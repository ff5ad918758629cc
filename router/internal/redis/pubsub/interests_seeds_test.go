package pubsub

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/relaypb"
)

var seeds = flag.Uint64("seeds", 5, "how many random histories of subscriptions and faults to check")

const (
	longestFault = 4 * time.Second // below Config.RetryTime, so no message may be dropped
	deliveryTime = longestFault + 2*time.Second
)

// history is a random run of four routers, of which one may know no leases. One goroutine publishes on all of them.
type history struct {
	*network
	choose        *rand.Rand
	subscriptions []*subscription
	confirmed     chan *subscription
	published     map[stream][]time.Time // a message's payload has its index
}

type subject struct {
	kind Kind
	name string
}

// stream is the messages of one router process on one channel.
type stream struct {
	subject
	from *Mesh
}

type subscription struct {
	subject
	*Subscriber
	on           *Mesh
	began, ended time.Time
	firstOwed    map[*Mesh]int // the index of each stream's first message after the confirmation; nil before it
}

func TestEveryMessageAfterAConfirmedSubscriptionArrivesInOrder(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h := &history{
					network: newNetwork(t, seed, 4, int(seed%8)), choose: rand.New(rand.NewPCG(seed, 1)),
					confirmed: make(chan *subscription, 1000), published: map[stream][]time.Time{},
				}
				h.run(4 * lingerTime)
			})
		})
	}
}

func (h *history) run(length time.Duration) {
	stopped := map[*Mesh]time.Time{}
	var nextFault time.Time
	for end := time.Now().Add(length); time.Now().Before(end); {
		select {
		case s := <-h.confirmed:
			h.confirm(s)
			continue
		case <-time.After(time.Duration(h.choose.ExpFloat64() * float64(40*time.Millisecond))):
		}
		router := h.choose.IntN(len(h.routers))
		switch dice := h.choose.IntN(300); {
		case dice < 20:
			h.beginSubscription(router)
		case dice < 40 && time.Now().After(nextFault):
			lasts := time.Duration(h.choose.Int64N(int64(longestFault)))
			h.inject(fault{router: router, requests: direction(h.choose.IntN(4)), responses: direction(h.choose.IntN(4)), loses: dice%2 == 0}, lasts)
			nextFault = time.Now().Add(lasts + time.Second)
		case dice == 40:
			stopped[h.routers[router]] = time.Now()
			h.restart(router)
		case len(h.subscriptions) == 0:
		case dice < 70:
			if s := h.subscriptions[h.choose.IntN(len(h.subscriptions))]; s.firstOwed != nil && s.ended.IsZero() {
				s.Unsubscribe(s.kind, []byte(s.name))
				s.ended = time.Now()
			}
		default:
			recent := h.subscriptions[max(0, len(h.subscriptions)-4):]
			h.send(h.routers[router], recent[h.choose.IntN(len(recent))].subject)
		}
	}
	h.pass(2 * deliveryTime)
	owed := 0
	for _, s := range h.subscriptions {
		owed += h.check(s, stopped)
	}
	if owed < 500 {
		h.t.Errorf("only %d messages were checked", owed)
	}
}

func (h *history) beginSubscription(router int) {
	m := h.routers[router]
	s := &subscription{on: m, began: time.Now(), Subscriber: m.Hub().NewSubscriber("", func(Cause) {})}
	s.subject = subject{[]Kind{Channel, ShardChannel}[h.choose.IntN(2)], fmt.Sprintf("__ns:n%d__:%d", h.choose.IntN(6), h.choose.IntN(2))}
	h.subscriptions = append(h.subscriptions, s)
	go func() {
		s.Subscribe(s.kind, [][]byte{[]byte(s.name)})
		if took := time.Since(s.began); took > leaseTime+leaseMargin {
			h.t.Errorf("a subscription took %v", took)
		}
		h.confirmed <- s
	}()
}

// confirm lets every router publish in the instant of the confirmation.
func (h *history) confirm(s *subscription) {
	s.firstOwed = map[*Mesh]int{}
	for key, times := range h.published {
		if key.subject == s.subject {
			s.firstOwed[key.from] = len(times)
		}
	}
	for _, m := range h.routers {
		h.send(m, s.subject)
	}
}

func (h *history) send(from *Mesh, to subject) {
	key := stream{to, from}
	payload := fmt.Append(nil, from.ID(), " ", len(h.published[key]))
	h.published[key] = append(h.published[key], time.Now())
	go from.broadcast(&relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: to.kind, Name: []byte(to.name), Payload: payload}).Wait()
}

// check verifies that a subscriber has an unbroken part of each stream, with all messages that it is owed. It returns
// the number of those.
func (h *history) check(s *subscription, stopped map[*Mesh]time.Time) (owed int) {
	received := map[string][]int{}
	for d := range s.Drain {
		var from string
		var index int
		_, _ = fmt.Sscan(string(d.Payload()), &from, &index)
		if before := received[from]; len(before) > 0 && index != before[len(before)-1]+1 {
			h.t.Errorf("safety violation: %v got message %d after %v", s.subject, index, before)
		}
		received[from] = append(received[from], index)
	}
	for key, times := range h.published {
		if key.subject != s.subject || s.firstOwed == nil {
			continue
		}
		for index := s.firstOwed[key.from]; index < len(times); index++ {
			endsTooSoon := func(end time.Time) bool { return !end.IsZero() && end.Sub(times[index]) < deliveryTime }
			if slices.ContainsFunc([]time.Time{s.ended, stopped[s.on], stopped[key.from]}, endsTooSoon) {
				break
			}
			owed++
			if !slices.Contains(received[key.from.ID()], index) {
				h.t.Errorf("safety violation: %v has missed message %d, published %v after it began", s.subject, index, times[index].Sub(s.began))
			}
		}
	}
	return owed
}
