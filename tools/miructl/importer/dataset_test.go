package importer

import (
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

const timeout = time.Minute

// taken is what a source gave.
type taken struct {
	*Dataset
	keys map[string]kvtext.Record
	list string
}

func take(t *testing.T, from Source, prefix string) taken {
	t.Helper()
	t.Cleanup(from.Close)
	var list strings.Builder
	s, err := Take(t.Context(), from, prefix, &list, new(atomic.Int64))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	got := taken{s, map[string]kvtext.Record{}, list.String()}
	for all := s.records(); ; {
		r, err := all.Next()
		if errors.Is(err, io.EOF) {
			return got
		}
		if err != nil {
			t.Fatal(err)
		}
		got.keys[string(r.Key)] = r
	}
}

func (got taken) expectOmitted(t *testing.T, want map[string]int64) {
	t.Helper()
	counted := map[string]int64{}
	for _, o := range got.Omitted {
		counted[o.Kind] = o.Count
		if listed := int64(strings.Count(got.list, o.Kind+"\t")); listed != o.Count || int64(len(o.Examples)) != min(o.Count, maxExamples) {
			t.Errorf("%+v has %d lines in the list", o, listed)
		}
	}
	if !maps.Equal(counted, want) {
		t.Errorf("omitted %v, want %v", counted, want)
	}
}

func (got taken) expectTTL(t *testing.T, key string, want time.Duration) {
	t.Helper()
	if left := time.Until(got.keys[key].Expiry.At); (left - want).Abs() > time.Minute {
		t.Errorf("%s expires in %v, want %v", key, left, want)
	}
}

func expectRefusal(t *testing.T, from Source, want string) error {
	t.Helper()
	defer from.Close()
	_, err := Take(t.Context(), from, "", io.Discard, new(atomic.Int64))
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("want an error with %q and no password, got %v", want, err)
	}
	return err
}

func expectChanged(t *testing.T, from Source, want bool) {
	t.Helper()
	if got, err := from.Changed(t.Context()); got != want || err != nil {
		t.Errorf("changed: %v, %v; want %v", got, err, want)
	}
}

func check[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// entries is a source in memory.
type entries []entry

func (entries) Changed(context.Context) (bool, error) { return false, nil }
func (entries) Close()                                {}
func (all entries) Read(_ context.Context, _ string, to *Dataset) (err error) {
	for _, e := range all {
		err = errors.Join(err, to.add(e))
	}
	return err
}

// faultyCluster loses the key "lost", and every expiry.
type faultyCluster struct {
	Cluster // nil: it gets only strings, and deletes nothing

	values sync.Map
}

func (c *faultyCluster) Put(_ context.Context, key, value []byte, _ ...client.WriteOption) (client.Write, error) {
	if string(key) != "lost" {
		c.values.Store(string(key), value)
	}
	return client.Write{Applied: true}, nil
}

func (c *faultyCluster) BatchGet(_ context.Context, keys [][]byte, _ ...client.ReadOption) []client.Answer {
	answers := make([]client.Answer, len(keys))
	for i, key := range keys {
		if value, ok := c.values.Load(string(key)); ok {
			answers[i] = client.Answer{Found: true, Record: client.Record{Value: value.([]byte)}}
		}
	}
	return answers
}

func (*faultyCluster) Scan(context.Context, client.Range) iter.Seq2[client.Record, error] { return nil }

func TestTheComparisonFindsALostKeyAndALostExpiry(t *testing.T) {
	got := take(t, entries{
		{Key: []byte("good"), Value: []byte("1")},
		{Key: []byte("lost")},
		{Key: []byte("expiring"), ExpiryMs: expiryAfter(3600_000)},
		{Key: []byte("expired"), ExpiryMs: 1},
	}, "")
	for _, keep := range []bool{false, true} {
		target := Target{Cluster: &faultyCluster{}, KeepExisting: keep, ExpirySlack: expiryTolerance}
		var written Progress
		if _, err := target.Write(t.Context(), got.Dataset, &written); err != nil || written.Expired.Load() != 1 {
			t.Fatalf("%d expired: %v", written.Expired.Load(), err)
		}
		found, err := target.Compare(t.Context(), got.Dataset, new(Progress))
		if err != nil || len(found) != 2 || string(found[0].Key) != "lost" || string(found[1].Key) != "expiring" {
			t.Errorf("differences %+v: %v", found, err)
		}
	}
}
