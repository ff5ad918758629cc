package livetest

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Put writes a key over gRPC.
func (h *Fixture) Put(t testing.TB, key, value string) {
	t.Helper()
	if _, err := h.KV.Put(Within(t, time.Minute), &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

// Get reads a key over gRPC.
func (h *Fixture) Get(t testing.TB, key string) string {
	t.Helper()
	got, err := h.KV.Get(Within(t, time.Minute), &kvpb.GetRequest{Key: []byte(key)})
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	return string(got.Value)
}

// ReasonOf returns the reason of a failed call. It fails the test if the error carries no reason.
func ReasonOf(t testing.TB, err error) kvpb.Reason {
	t.Helper()
	d := kvpb.DetailOf(err)
	if d == nil {
		t.Fatalf("no detail in %v", err)
	}
	return d.Reason
}

// KeysOfStores returns one key for each of the first n stores, from a shard which that store leads.
func KeysOfStores(h *Fixture, n int) []string {
	keys := make([]string, n)
	for i, missing := 0, n; missing > 0; i++ {
		key := fmt.Sprint("key", i)
		store := (int(h.ShardOf(key)) - 1) % len(h.Stores)
		if store < n && keys[store] == "" {
			keys[store] = key
			missing--
		}
	}
	return keys
}

// PutOf returns a put for a batch.
func PutOf(key, value string) *kvpb.Write {
	return &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

// HashPiece returns a piece (a chunk of fields) of a Redis hash, for Client.Load. For each i in [offset, end), the
// piece has the field "field<i>" with the value i.
func HashPiece(offset, end int, last bool) client.Piece {
	p := client.Piece{Type: client.TypeHash, Offset: uint64(offset), Last: last}
	for i := offset; i < end; i++ {
		p.Elements = append(p.Elements, client.Element{fmt.Append(nil, "field", i), fmt.Append(nil, i)})
	}
	return p
}

// MustLoad loads a piece of a collection, and fails the test unless it is applied.
func MustLoad(t *testing.T, c *client.Client, key string, p client.Piece, options ...client.WriteOption) client.Write {
	t.Helper()
	w, err := c.Load(t.Context(), []byte(key), p, options...)
	if err != nil || !w.Applied {
		t.Fatalf("load %s at %d: %+v, %v", key, p.Offset, w, err)
	}
	return w
}

// ScanPage reads one page of a scan, and also returns the token for the next page.
func (h *Fixture) ScanPage(t testing.TB, r *kvpb.ScanRequest) (all []*kvpb.Record, next []byte, err error) {
	t.Helper()
	s, err := h.KV.Scan(Within(t, time.Minute), r)
	for err == nil {
		var m *kvpb.ScanResponse
		if m, err = s.Recv(); err == nil {
			all, next = append(all, m.Records...), m.NextPageToken
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return all, next, err
}

// Scan returns all records of a scan.
func (h *Fixture) Scan(t testing.TB, r *kvpb.ScanRequest) ([]*kvpb.Record, error) {
	t.Helper()
	s, err := h.KV.Scan(Within(t, time.Minute), r)
	if err != nil {
		return nil, err
	}
	var all []*kvpb.Record
	for {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, m.Records...)
	}
}

// PutMany writes n keys with the given prefix and value. It returns a "key=value" string for each, which a test can
// pass to Watch.Want.
func (h *Fixture) PutMany(t *testing.T, prefix string, n int, value string) (changes []string) {
	for i := 0; i < n; {
		batch := &kvpb.BatchWriteRequest{}
		for ; i < n && len(batch.Writes) < 200; i++ {
			key := fmt.Sprint(prefix, i)
			batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
			changes = append(changes, key+"="+value)
		}
		if _, err := h.KV.BatchWrite(t.Context(), batch); err != nil {
			t.Error(err)
		}
	}
	return changes
}
