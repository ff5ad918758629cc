package rest

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// store is a KV of one map, which notes what it was asked and fails when the
// test says.
type store struct {
	mu      sync.Mutex
	rows    map[string]*kvpb.Record
	version uint64
	fail    error // of every call
	failing error // of a scan, after its records
	token   []byte
	asked   *kvpb.Request
	txn     *kvpb.TxnResponse // of every transaction
	scan    *kvpb.ScanRequest
	hold    chan struct{} // if not nil, calls wait for it
	held    atomic.Int64  // those that wait
}

func newStore() *store { return &store{rows: map[string]*kvpb.Record{}, version: 1 << 48} }

func (s *store) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	if s.hold != nil {
		s.held.Add(1)
		select {
		case <-s.hold:
		case <-ctx.Done():
			return nil, kvpb.Errorf(kvpb.Reason_REASON_DEADLINE_PASSED, "the time was up")
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = r
	if s.fail != nil {
		return nil, s.fail
	}
	return s.do(r)
}

func (s *store) do(r *kvpb.Request) (*kvpb.Response, error) {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		if len(call.Get.Key) == 0 {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key is empty")
		}
		got := &kvpb.GetResponse{}
		if row := s.rows[string(call.Get.Key)]; row != nil {
			got = &kvpb.GetResponse{Found: true, Value: row.Value, Version: row.Version, ExpiryMs: row.ExpiryMs}
		}
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}, nil
	case *kvpb.Request_Txn:
		for _, op := range call.Txn.ThenOps {
			if put := op.GetWrite().GetPut(); put != nil {
				s.put(put)
			}
		}
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: cmp.Or(s.txn, &kvpb.TxnResponse{Succeeded: true, Applied: true})}}, nil
	case *kvpb.Request_Put:
		return &kvpb.Response{Answer: &kvpb.Response_Put{Put: s.put(call.Put)}}, nil
	case *kvpb.Request_Delete:
		return &kvpb.Response{Answer: &kvpb.Response_Delete{Delete: s.delete(call.Delete)}}, nil
	}
	inc := r.GetIncrement()
	old := s.rows[string(inc.Key)]
	if !holds(inc.Condition, old) {
		return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{Previous: old}}}, nil
	}
	n, err := strconv.ParseInt(cmp.Or(string(old.GetValue()), "0"), 10, 64)
	if err != nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_NOT_AN_INTEGER, "%q is not an integer", old.Value)
	}
	row := s.write(inc.Key, strconv.AppendInt(nil, n+inc.Delta, 10))
	return &kvpb.Response{Answer: &kvpb.Response_Increment{Increment: &kvpb.IncrementResponse{
		Applied: true, Value: n + inc.Delta, Version: row.Version,
	}}}, nil
}

func (s *store) write(key, value []byte) *kvpb.Record {
	s.version++
	row := &kvpb.Record{Key: key, Value: value, Version: s.version}
	s.rows[string(key)] = row
	return row
}

func (s *store) put(r *kvpb.PutRequest) *kvpb.PutResponse {
	old := s.rows[string(r.Key)]
	if !holds(r.Condition, old) {
		return &kvpb.PutResponse{Previous: old}
	}
	row := s.write(r.Key, r.Value)
	if ttl := r.Expiry.GetTtlMs(); ttl > 0 {
		row.ExpiryMs = 1_800_000_000_000 + ttl
	}
	answer := &kvpb.PutResponse{Applied: true, Version: row.Version, ExpiryMs: row.ExpiryMs}
	if r.ReturnPrevious {
		answer.Previous = old
	}
	return answer
}

func (s *store) delete(r *kvpb.DeleteRequest) *kvpb.DeleteResponse {
	old := s.rows[string(r.Key)]
	if !holds(r.Condition, old) {
		return &kvpb.DeleteResponse{Existed: old != nil, Previous: old}
	}
	delete(s.rows, string(r.Key))
	return &kvpb.DeleteResponse{Applied: true, Existed: old != nil}
}

func holds(c *kvpb.Condition, row *kvpb.Record) bool {
	switch is := c.GetIs().(type) {
	case *kvpb.Condition_Absent:
		return row == nil
	case *kvpb.Condition_Present:
		return row != nil
	case *kvpb.Condition_Version:
		return row.GetVersion() == is.Version
	case *kvpb.Condition_Value:
		return row != nil && bytes.Equal(row.Value, is.Value)
	}
	return true
}

func (s *store) BatchGet(_ context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := &kvpb.BatchGetResponse{}
	for _, key := range r.Keys {
		answer, err := s.do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}})
		if err != nil {
			return nil, err
		}
		all.Answers = append(all.Answers, &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Value{Value: answer.GetGet()}})
	}
	return all, s.fail
}

// BatchWrite refuses atomic batches of keys that do not begin alike.
func (s *store) BatchWrite(_ context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := &kvpb.BatchWriteResponse{Applied: true}
	for _, w := range r.Writes {
		key, condition := aim(w)
		if len(key) == 0 {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key is empty")
		}
		if first, _ := aim(r.Writes[0]); r.Atomic && key[0] != first[0] {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_CROSS_SHARD, "the keys lie in several shards")
		}
		if r.Atomic && !holds(condition, s.rows[string(key)]) {
			return &kvpb.BatchWriteResponse{Answers: []*kvpb.WriteAnswer{{Is: &kvpb.WriteAnswer_Put{Put: &kvpb.PutResponse{}}}}}, nil
		}
	}
	for _, w := range r.Writes {
		answer := &kvpb.WriteAnswer{}
		switch is := w.Is.(type) {
		case *kvpb.Write_Put:
			answer.Is = &kvpb.WriteAnswer_Put{Put: s.put(is.Put)}
		case *kvpb.Write_Delete:
			answer.Is = &kvpb.WriteAnswer_Delete{Delete: s.delete(is.Delete)}
		case *kvpb.Write_Increment:
			got, err := s.do(&kvpb.Request{Call: &kvpb.Request_Increment{Increment: is.Increment}})
			answer.Is = &kvpb.WriteAnswer_Increment{Increment: got.GetIncrement()}
			if err != nil {
				answer.Is = &kvpb.WriteAnswer_Error{Error: kvpb.DetailOf(err)}
			}
		}
		all.Answers = append(all.Answers, answer)
	}
	return all, s.fail
}

func aim(w *kvpb.Write) ([]byte, *kvpb.Condition) {
	switch is := w.Is.(type) {
	case *kvpb.Write_Put:
		return is.Put.Key, is.Put.Condition
	case *kvpb.Write_Delete:
		return is.Delete.Key, is.Delete.Condition
	}
	return w.GetIncrement().GetKey(), w.GetIncrement().GetCondition()
}

// Records sends one record per message.
func (s *store) Records(_ context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scan = r
	if s.fail != nil {
		return s.fail
	}
	var keys []string
	for key := range s.rows {
		if bytes.HasPrefix([]byte(key), r.Prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		if err := send(&kvpb.ScanResponse{Records: []*kvpb.Record{s.rows[key]}, NextPageToken: s.token}); err != nil {
			return err
		}
	}
	return s.failing
}
