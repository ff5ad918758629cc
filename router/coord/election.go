package coord

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"strings"

	"github.com/miruvor/miruvor/router/client"
)

// Election chooses one leader among the processes that campaign on one key, and lets any process
// see the leader. It is safe for concurrent use.
//
// The key's value is the ID of the leader's claim, a space, and the leader's value.
type Election struct {
	kv      *client.Client
	key     string
	options Options
}

// Leader is the winner of an election. The zero value means that there is none.
type Leader struct {
	// ID differs for each term, even if the same process wins again.
	ID string
	// Value is what the leader gave to Campaign, such as its address.
	Value string
}

// NewElection returns the election on a key. It does not contact the cluster.
func NewElection(kv *client.Client, key string, o Options) *Election {
	return &Election{kv: kv, key: key, options: o}
}

// Campaign waits until this process leads, also through outages, or until ctx ends. The process
// leads while the claim lasts, and resigns with [Claim.Release].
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

// Observe yields the present leader and then each change, until ctx ends. Between two leaders it may yield the zero
// value. It continues through outages without reporting them, and may skip a leader whose term ended before the watch
// caught up. An error ends the iteration.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return valuesOf(e.views(ctx, false))
}

// Follow is like [Election.Observe], for a process that must know when it is cut off from the cluster. It also yields
// a [View] at the beginning and at the end of each outage.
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
