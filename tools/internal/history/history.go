package history

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// History records the calls of a test's clients and their results, so that each key can be checked for
// linearizability. It is safe for concurrent use.
type History struct {
	begin time.Time

	mu     sync.Mutex
	calls  map[string][]porcupine.Operation
	counts map[string]Counts
}

// Counts counts the clients' calls by outcome. Acknowledged and Unknown count only writes. Refused counts all calls
// that certainly had no effect.
type Counts struct{ Acknowledged, Unknown, Refused int }

// Client calls the cluster over one protocol.
type Client interface {
	Name() string
	// Ask makes a call. Any error other than ErrRefused means an unknown outcome.
	Ask(ctx context.Context, in Input) (Output, error)
}

// ErrRefused is the error that a Client returns or wraps if a call certainly had no effect.
var ErrRefused = errors.New("refused")

// New returns an empty History, whose times are measured from now.
func New() *History {
	return &History{begin: time.Now(), calls: map[string][]porcupine.Operation{}, counts: map[string]Counts{}}
}

// Counts returns the outcomes so far, by protocol.
func (h *History) Counts() map[string]Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.counts)
}

// Do makes a call, records it and returns its result.
func (h *History) Do(ctx context.Context, d Client, caller int, in Input) (Output, error) {
	in.Client = d.Name()
	began := time.Since(h.begin)
	out, err := d.Ask(ctx, in)
	ended := int64(time.Since(h.begin))
	if err != nil {
		out, ended = Output{Unknown: true}, math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	counts := h.counts[in.Client]
	defer func() { h.counts[in.Client] = counts }()
	switch {
	case errors.Is(err, ErrRefused):
		counts.Refused++
		return out, err
	case err != nil && in.Call == Read:
		return out, err // a failed read says nothing about the key, so it is not recorded
	case err != nil:
		counts.Unknown++
	case in.Call != Read:
		counts.Acknowledged++
	}
	h.calls[in.Key] = append(h.calls[in.Key], porcupine.Operation{
		ClientId: caller, Input: in, Call: int64(began), Output: out, Return: ended,
	})
	return out, err
}

// Finding is a key whose history is not linearizable, or whose check timed out.
type Finding struct {
	Key       string
	Undecided bool
	// Calls are the last calls on the key, at most maxShown.
	Calls []porcupine.Operation
}

const maxShown = 100

// Judge checks each key's history for linearizability, with the given time limit for each key. It returns the
// failures in key order.
func (h *History) Judge(limit time.Duration) []Finding {
	h.mu.Lock()
	defer h.mu.Unlock()
	var findings []Finding
	for key, calls := range h.calls {
		result := porcupine.CheckOperationsTimeout(model(), calls, limit)
		if result == porcupine.Ok {
			continue
		}
		findings = append(findings, Finding{
			Key: key, Undecided: result == porcupine.Unknown, Calls: calls[max(0, len(calls)-maxShown):],
		})
	}
	slices.SortFunc(findings, func(a, b Finding) int { return strings.Compare(a.Key, b.Key) })
	return findings
}
