package coord

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"strings"

	"github.com/miruvor/miruvor/router/client"
)

// Election chooses one leader among the processes that campaign on one key, and lets any process see the leader. It
// is safe for concurrent use.
//
// The key holds "<ID> <value>": the random ID of the leader's claim, and the value that the leader gave to Campaign.
type Election struct {
	kv      *client.Client
	key     string
	options Options
}

// Leader is the winner of an election. The zero value means that there is none.
type Leader struct {
	// ID identifies one period of leadership. It changes with each election, even if the same process wins again.
	ID string
	// Value is what the leader gave to Campaign, such as its address.
	Value string
}

// NewElection returns the election on a key. It does not contact the cluster.
func NewElection(kv *client.Client, key string, o Options) *Election {
	return &Election{kv: kv, key: key, options: o}
}

// Campaign waits until this process is the leader, or until ctx ends. It keeps waiting during outages of the cluster.
// The process leads while the returned claim lasts, and resigns with [Claim.Release].
func (e *Election) Campaign(ctx context.Context, value string) (*Claim, error) {
	return NewMutex(e.kv, e.key, e.options).acquire(ctx, rand.Text()+" "+value, true)
}

// Leader reads the present leader. A leader that has died is still returned until its key expires.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	record, _, err := e.kv.Get(ctx, []byte(e.key))
	if err != nil {
		return Leader{}, fmt.Errorf("coord: read the leader of %q: %w", e.key, err)
	}
	return leaderOf(record.Value), nil
}

// Observe yields the current leader, and then each new leader, until ctx ends. While there is no leader, it may yield
// the zero Leader. It may miss a leader that was quickly replaced. Outages of the cluster are not reported, and do
// not end the iteration. If Observe yields an error, the iteration ends.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return valuesOf(e.views(ctx, false))
}

// Follow yields the current leader and then each change, like [Election.Observe]. It also yields at the beginning and
// at the end of each outage, so that a process knows when it is cut off from the cluster.
func (e *Election) Follow(ctx context.Context) iter.Seq2[View[Leader], error] {
	return e.views(ctx, true)
}

func (e *Election) views(ctx context.Context, reportOutages bool) iter.Seq2[View[Leader], error] {
	return func(yield func(View[Leader], error) bool) {
		if e.key == "" { // a watch with an empty key would cover all keys
			yield(View[Leader]{}, errNoKey)
			return
		}
		var m mirror
		for event, err := range events(ctx, e.kv, client.Watch{Key: []byte(e.key), ReportOutages: reportOutages}) {
			if err != nil {
				yield(View[Leader]{}, err)
				return
			}
			changed := m.apply(event)
			if changed && !yield(View[Leader]{Value: leaderOf(m.values[e.key]), Stale: m.stale}, nil) {
				return
			}
		}
	}
}

func leaderOf(stored []byte) Leader {
	id, value, _ := strings.Cut(string(stored), " ")
	return Leader{ID: id, Value: value}
}
