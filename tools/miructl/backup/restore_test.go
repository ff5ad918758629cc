package backup

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// sink is a cluster: a map.
type sink struct {
	bulk.Collections // nil: it has only strings

	mu   sync.Mutex
	held map[string]client.Record
	// fates are those of the next calls of Put; without one it is done and said.
	fates []fate
	puts  int
}

// fate is what becomes of a call: it may be done or not, and said or not.
type fate struct {
	done bool
	says error
	then func(held map[string]client.Record)
}

func holding(records ...client.Record) *sink {
	s := &sink{held: map[string]client.Record{}}
	for _, r := range records {
		s.held[string(r.Key)] = r
	}
	return s
}

func (s *sink) Scan(_ context.Context, r client.Range) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, record := range s.held {
			if !yield(record, nil) {
				return
			}
		}
	}
}

func (s *sink) BatchGet(_ context.Context, keys [][]byte, _ ...client.ReadOption) []client.Answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	answers := make([]client.Answer, len(keys))
	for i, key := range keys {
		answers[i].Record, answers[i].Found = s.held[string(key)]
	}
	return answers
}

func (s *sink) Put(_ context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts++
	now := fate{done: true}
	if len(s.fates) > 0 {
		now, s.fates = s.fates[0], s.fates[1:]
	}
	outcomes := make([]client.Outcome, len(records))
	for i, r := range records {
		if _, found := s.held[string(r.Key)]; !now.done || (ifAbsent && found) {
			continue
		}
		outcomes[i].Applied = true
		s.held[string(r.Key)] = recordOf(r)
	}
	if now.then != nil {
		now.then(s.held)
	}
	if now.says != nil {
		return nil, now.says
	}
	return outcomes, nil
}

func recordOf(r *kvpb.Record) client.Record {
	record := client.Record{Key: r.Key, Value: r.Value}
	if r.ExpiryMs != 0 {
		record.Expiry = expiryOf(r)
	}
	return record
}

// kept is a backup of records.
func kept(t *testing.T, records []client.Record) (string, Manifest) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "b")
	m, err := Create(t.Context(), &source{records: records}, Directory(dir), Options{PartBytes: 64 << 10}, new(bulk.Progress))
	if err != nil {
		t.Fatal(err)
	}
	return dir, m
}

func (s *sink) holds(t *testing.T, want []client.Record) {
	t.Helper()
	if len(s.held) != len(want) {
		t.Errorf("the cluster holds %d keys, want %d", len(s.held), len(want))
	}
	for _, w := range want {
		if got := s.held[string(w.Key)]; !bytes.Equal(got.Value, w.Value) || !got.Expiry.Equal(w.Expiry) {
			t.Errorf("key %q has %d bytes and expires at %v, want %d and %v", w.Key, len(got.Value), got.Expiry, len(w.Value), w.Expiry)
		}
	}
}

func TestRestoreWritesAllUnexpiredRecords(t *testing.T) {
	all := thousand()
	gone := client.Record{Key: []byte("zzz"), Value: []byte("v"), Expiry: time.UnixMilli(1)}
	dir, m := kept(t, append(all, gone))
	to := holding()
	var p bulk.Progress
	got, err := Restore(t.Context(), to, m.In(Directory(dir)), RestoreOptions{}, &p)
	if want := (Restored{Written: 1_000, Expired: 1}); err != nil || got != want {
		t.Fatalf("%+v, %v", got, err)
	}
	to.holds(t, all)
	if o := (RestoreOptions{}); p.Bytes.Load() != m.Bytes*o.Passes() {
		t.Errorf("progress ends at %d of %d bytes", p.Bytes.Load(), m.Bytes*o.Passes())
	}
}

func TestExistingKeysFollowThePolicy(t *testing.T) {
	all := thousand()
	dir, m := kept(t, all)
	other := client.Record{Key: all[7].Key, Value: []byte("newer")}
	stranger := client.Record{Key: []byte("stranger"), Value: []byte("s")}
	for _, c := range []struct {
		name  string
		o     RestoreOptions
		want  Restored
		err   error
		seven client.Record
		puts  bool
	}{
		{"not told to merge", RestoreOptions{}, Restored{}, ErrNotEmpty, other, false},
		{"skip", RestoreOptions{Merge: true}, Restored{Written: 999, Existing: 1}, nil, other, true},
		{"overwrite", RestoreOptions{Merge: true, Existing: Overwrite}, Restored{Written: 1_000}, nil, all[7], true},
		{"fail", RestoreOptions{Merge: true, Existing: Fail}, Restored{Existing: 1}, ErrConflict, other, false},
		{"dry run of skip", RestoreOptions{Merge: true, DryRun: true}, Restored{Written: 999, Existing: 1}, nil, other, false},
		{"dry run of overwrite", RestoreOptions{Merge: true, DryRun: true, Existing: Overwrite}, Restored{Written: 1_000, Existing: 1}, nil, other, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			to := holding(other, stranger)
			got, err := Restore(t.Context(), to, m.In(Directory(dir)), c.o, new(bulk.Progress))
			if !errors.Is(err, c.err) || got != c.want || (to.puts > 0) != c.puts {
				t.Errorf("%+v, %d puts, %v", got, to.puts, err)
			}
			if string(to.held[string(all[7].Key)].Value) != string(c.seven.Value) || string(to.held["stranger"].Value) != "s" {
				t.Errorf("a key that was there is %+v", to.held[string(all[7].Key)])
			}
		})
	}
}

// The response to the first attempt is lost.
func TestARetriedBatchRecognizesItsOwnWrites(t *testing.T) {
	few := thousand()[:20]
	dir, m := kept(t, few)
	unknown := fate{done: true, says: lost}
	refused := fate{says: &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_BUSY}}
	for _, existing := range []Existing{Skip, Overwrite, Fail} {
		to := holding()
		to.fates = []fate{unknown, refused}
		var p bulk.Progress
		got, err := Restore(t.Context(), to, m.In(Directory(dir)), RestoreOptions{Existing: existing}, &p)
		if err != nil || got != (Restored{Written: 20}) || p.Retries.Load() != 2 {
			t.Errorf("%s: %+v after %d retries, %v", existing, got, p.Retries.Load(), err)
		}
		to.holds(t, few)
	}
}

// Another client writes a key between the attempts.
func TestARetriedBatchDoesNotCountOtherClientsWrites(t *testing.T) {
	few := thousand()[:20]
	dir, m := kept(t, few)
	for _, c := range []struct {
		name   string
		theirs client.Record
	}{
		{"another value", client.Record{Key: few[3].Key, Value: []byte("theirs")}},
		{"another expiry", client.Record{Key: few[3].Key, Value: few[3].Value, Expiry: time.UnixMilli(5e12)}},
	} {
		between := func() *sink {
			to := holding()
			to.fates = []fate{{done: true, says: lost, then: func(held map[string]client.Record) { held[string(few[3].Key)] = c.theirs }}}
			return to
		}
		got, err := Restore(t.Context(), between(), m.In(Directory(dir)), RestoreOptions{}, new(bulk.Progress))
		if err != nil || got != (Restored{Written: 19, Existing: 1}) {
			t.Errorf("%s, skip: %+v, %v", c.name, got, err)
		}
		_, err = Restore(t.Context(), between(), m.In(Directory(dir)), RestoreOptions{Existing: Fail}, new(bulk.Progress))
		if !errors.Is(err, ErrConflict) {
			t.Errorf("%s, fail: %v", c.name, err)
		}
	}
}

func TestDamageIsFoundBeforeTheFirstWrite(t *testing.T) {
	dir, m := kept(t, thousand())
	last := filepath.Join(dir, m.Files[len(m.Files)-1].Name)
	text, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(what string) {
		t.Helper()
		to := holding()
		if _, err := Restore(t.Context(), to, m.In(Directory(dir)), RestoreOptions{}, new(bulk.Progress)); !errors.Is(err, ErrDamaged) || to.puts > 0 {
			t.Errorf("%s: %d puts, %v", what, to.puts, err)
		}
	}
	text[len(text)-1] ^= 1
	if err := os.WriteFile(last, text, 0o600); err != nil {
		t.Fatal(err)
	}
	refused("a flipped bit in the last file")
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	refused("the last file is missing")
}

func TestAPermanentErrorEndsARestore(t *testing.T) {
	dir, m := kept(t, thousand()[:20])
	to := holding()
	refusal := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_INVALID_ARGUMENT}
	to.fates = []fate{{says: refusal}}
	got, err := Restore(t.Context(), to, m.In(Directory(dir)), RestoreOptions{}, new(bulk.Progress))
	if !errors.Is(err, client.ErrRefused) || got.Written != 0 || to.puts != 1 {
		t.Errorf("%+v after %d puts, %v", got, to.puts, err)
	}
}

func TestAStoppedRestoreCanBeResumed(t *testing.T) {
	all := thousand()
	for i := range all { // two batches
		all[i].Value = make([]byte, 2*batchBytes/batchRecords)
	}
	dir, m := kept(t, all)
	ctx, stop := context.WithCancel(t.Context())
	to := holding()
	to.fates = []fate{{done: true, then: func(map[string]client.Record) { stop() }}, {says: context.Canceled}}
	got, err := Restore(ctx, to, m.In(Directory(dir)), RestoreOptions{}, new(bulk.Progress))
	if !errors.Is(err, context.Canceled) || len(to.held) == 0 || len(to.held) == len(all) {
		t.Fatalf("%+v, %d keys, %v", got, len(to.held), err)
	}
	before := int64(len(to.held))
	to.fates = nil
	got, err = Restore(t.Context(), to, m.In(Directory(dir)), RestoreOptions{Merge: true}, new(bulk.Progress))
	if err != nil || got != (Restored{Written: 1_000 - before, Existing: before}) {
		t.Errorf("%+v after %d keys, %v", got, before, err)
	}
	to.holds(t, all)
}

func TestMostBatchesGoToOneOfSixteenShards(t *testing.T) {
	const batches = 64
	records, entries := 0, 0
	var b batcher
	send := func(batch []*kvpb.Record) {
		shards := map[partition.Hash]bool{}
		for _, r := range batch {
			shards[partition.Of(r.Key)>>28] = true
		}
		records += len(batch)
		entries += len(shards)
	}
	for i := range batches * batchRecords {
		send(b.add(&kvpb.Record{Key: []byte{byte(i >> 8), byte(i)}}).records)
	}
	for _, batch := range b.rest() {
		send(batch.records)
	}
	if records != batches*batchRecords || entries > 2*batches {
		t.Errorf("%d records became %d log entries", records, entries)
	}
}
