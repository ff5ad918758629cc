package bulk_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestEveryRecordArrivesAndVerifies(t *testing.T) {
	c := &cluster{}
	file := records(10_000, 10_000)
	p := c.load(t, file)
	if len(c.data) != 10_000 || p.Records.Load() != 10_000 || p.Bytes.Load() != int64(len(file)) {
		t.Fatalf("%d keys stored, %d records and %d of %d bytes counted", len(c.data), p.Records.Load(), p.Bytes.Load(), len(file))
	}
	if found, err := c.verify(file); err != nil || len(found) != 0 {
		t.Errorf("verify: %v, %v", found, err)
	}
}

// Two thousand lines for fifty keys: whatever is retried meanwhile, the last
// line of each key must win.
func TestTheLastLineOfAKeyWins(t *testing.T) {
	c := &cluster{fails: func(int) *client.Error {
		if rand.IntN(4) == 0 {
			return unknown
		}
		return nil
	}}
	file := records(2_000, 50)
	p := c.load(t, file)
	if p.Retries.Load() == 0 {
		t.Fatal("nothing was retried: the test tests nothing")
	}
	if found, err := c.verify(file); err != nil || len(found) != 0 {
		t.Errorf("verify: %v, %v", found, err)
	}
}

func TestAPermanentErrorEndsTheLoadAndNamesTheLine(t *testing.T) {
	c := &cluster{fails: func(call int) *client.Error {
		if call == 3 {
			return &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_TOO_LARGE, Message: "too large"}
		}
		return nil
	}}
	err := bulk.Load(context.Background(), c, reader(records(10, 10)), bulk.Options{Inflight: 1}, new(bulk.Progress))
	if err == nil || !strings.Contains(err.Error(), "line 3, key key-2") {
		t.Errorf("error %v", err)
	}
}

func TestRetriesTimeOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := &cluster{fails: func(int) *client.Error { return unknown }}
		o := bulk.Options{Patience: 50 * time.Millisecond}
		err := bulk.Load(context.Background(), c, reader("a\tb\n"), o, new(bulk.Progress))
		if !errors.Is(err, client.ErrUnknown) {
			t.Errorf("load: %v", err)
		}
		_, err = bulk.Verify(context.Background(), c, reader("a\tb\n"), o, new(bulk.Progress))
		if !errors.Is(err, client.ErrUnknown) {
			t.Errorf("verify: %v", err)
		}
	})
}

func TestABrokenLineEndsTheRun(t *testing.T) {
	c := &cluster{}
	file := records(500, 500) + "no tab\n"
	if err := bulk.Load(context.Background(), c, reader(file), bulk.Options{}, new(bulk.Progress)); err == nil || !strings.Contains(err.Error(), "line 501") {
		t.Errorf("load: %v", err)
	}
	if _, err := bulk.Verify(context.Background(), c, reader(file), bulk.Options{}, new(bulk.Progress)); err == nil || !strings.Contains(err.Error(), "line 501") {
		t.Errorf("verify: %v", err)
	}
}

func TestVerifyListsDifferencesInFileOrder(t *testing.T) {
	c := &cluster{}
	file := records(1_000, 1_000)
	c.load(t, file)
	delete(c.data, "key-7")
	c.data["key-700"] = []byte("else")

	found, err := c.verify(file)
	if err != nil || len(found) != 2 {
		t.Fatalf("found %v, %v", found, err)
	}
	if d := found[0]; d.Line != 8 || d.Found || string(d.Key) != "key-7" || string(d.Want) != "value-7" {
		t.Errorf("first: %+v", d)
	}
	if d := found[1]; d.Line != 701 || !d.Found || string(d.Has) != "else" {
		t.Errorf("second: %+v", d)
	}
}

func TestVerifyUsesTheLastLineOfAKey(t *testing.T) {
	c := &cluster{data: map[string][]byte{"a": []byte("new"), "b": []byte("old")}}
	found, err := c.verify("a\told\nb\told\na\tnew\nb\tnew\n")
	if err != nil || len(found) != 1 || found[0].Line != 4 || string(found[0].Key) != "b" {
		t.Errorf("found %v, %v", found, err)
	}
}

func TestReadsAreRetriedKeyByKey(t *testing.T) {
	c := &cluster{}
	file := records(300, 300)
	c.load(t, file)
	c.fails = func(int) *client.Error {
		if rand.IntN(4) == 0 {
			return unknown
		}
		return nil
	}
	if found, err := c.verify(file); err != nil || len(found) != 0 {
		t.Errorf("found %v, %v", found, err)
	}
}

func TestTooManyDifferencesEndTheRun(t *testing.T) {
	c := &cluster{}
	if _, err := c.verify(records(150_000, 150_000)); !errors.Is(err, bulk.ErrTooManyDifferences) {
		t.Errorf("error %v", err)
	}
}

func TestACancelledRunEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	c := &cluster{fails: func(call int) *client.Error {
		if call == 100 {
			cancel()
		}
		return nil
	}}
	if err := bulk.Load(ctx, c, reader(records(1_000_000, 1_000_000)), bulk.Options{}, new(bulk.Progress)); !errors.Is(err, context.Canceled) {
		t.Errorf("load: %v", err)
	}
	if _, err := bulk.Verify(ctx, c, reader(records(10, 10)), bulk.Options{}, new(bulk.Progress)); !errors.Is(err, context.Canceled) {
		t.Errorf("verify: %v", err)
	}
}

var unknown = &client.Error{Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_CONNECTION_LOST, Message: "gone"}

// cluster is a map. A call that fails with an unknown outcome has its effect
// half of the time.
type cluster struct {
	fails func(call int) *client.Error

	mu    sync.Mutex
	calls int
	data  map[string][]byte
}

func (c *cluster) outcome() *client.Error {
	c.calls++
	if c.fails == nil {
		return nil
	}
	return c.fails(c.calls)
}

func (c *cluster) Put(ctx context.Context, key, value []byte, _ ...client.WriteOption) (client.Write, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return client.Write{}, err
	}
	failed := c.outcome()
	if failed == nil || (failed == unknown && rand.IntN(2) == 0) {
		if c.data == nil {
			c.data = make(map[string][]byte)
		}
		c.data[string(key)] = bytes.Clone(value)
	}
	if failed != nil {
		return client.Write{}, failed
	}
	return client.Write{Applied: true}, nil
}

func (c *cluster) BatchGet(_ context.Context, keys [][]byte, _ ...client.ReadOption) []client.Answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	answers := make([]client.Answer, len(keys))
	for i, key := range keys {
		if failed := c.outcome(); failed != nil {
			answers[i].Err = failed
			continue
		}
		value, found := c.data[string(key)]
		answers[i] = client.Answer{Record: client.Record{Key: key, Value: value}, Found: found}
	}
	return answers
}

func (c *cluster) load(t *testing.T, file string) *bulk.Progress {
	t.Helper()
	p := new(bulk.Progress)
	if err := bulk.Load(context.Background(), c, reader(file), bulk.Options{}, p); err != nil {
		t.Fatal(err)
	}
	return p
}

func (c *cluster) verify(file string) ([]bulk.Difference, error) {
	return bulk.Verify(context.Background(), c, reader(file), bulk.Options{}, new(bulk.Progress))
}

func reader(file string) *kvtext.Reader {
	return kvtext.NewReader(strings.NewReader(file), kvtext.Options{})
}

// records writes n lines that go round the keys.
func records(n, keys int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "key-%d\tvalue-%d\n", i%keys, i)
	}
	return b.String()
}
