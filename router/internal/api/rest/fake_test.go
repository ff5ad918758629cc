package rest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsmtest"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// store is a KV that records its last request, and fails when the test says. Its clock is fixed,
// and its versions are too large to be mistaken for counts.
type store struct {
	data *fsmtest.Store

	mu      sync.Mutex
	fail    error // of every call
	failing error // of a scan, after its records
	token   []byte
	request *kvpb.Request
	scan    *kvpb.ScanRequest
	txn     *kvpb.TxnResponse            // if not nil, the response to every transaction
	gets    map[string]*kvpb.GetResponse // responses that replace those of data
	hold    chan struct{}                // if not nil, calls wait for it
	held    atomic.Int64                 // those that wait
}

func newStore() *store {
	now := func() time.Time { return time.UnixMilli(1_800_000_000_000) }
	return &store{data: fsmtest.NewStore(fsmtest.Options{VersionBase: 1 << 48, Now: now})}
}

func (s *store) Do(ctx context.Context, r *kvpb.Request) (*kvpb.Response, error) {
	if s.hold != nil {
		s.held.Add(1)
		select {
		case <-s.hold:
		case <-ctx.Done():
			return nil, kvpb.Errorf(kvpb.Reason_REASON_DEADLINE_PASSED, "the time was up")
		}
	}
	return s.do(r)
}

func (s *store) do(r *kvpb.Request) (*kvpb.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.request = r
	if s.fail != nil {
		return nil, s.fail
	}
	if d := request.Check(r); d != nil {
		return nil, kvpb.Error(d)
	}
	if r.GetTxn() != nil && s.txn != nil {
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: s.txn}}, nil
	}
	if got := s.gets[string(r.GetGet().GetKey())]; got != nil {
		return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}, nil
	}
	response := s.data.Do(r)
	if d := response.GetError(); d != nil {
		return nil, kvpb.Error(d)
	}
	return response, nil
}

func (s *store) BatchGet(_ context.Context, r *kvpb.BatchGetRequest) (*kvpb.BatchGetResponse, error) {
	all := &kvpb.BatchGetResponse{}
	for _, key := range r.Keys {
		response, err := s.do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}})
		if err != nil {
			return nil, err
		}
		all.Answers = append(all.Answers, &kvpb.BatchGetAnswer{Is: &kvpb.BatchGetAnswer_Value{Value: response.GetGet()}})
	}
	return all, nil
}

// BatchWrite treats keys with different first bytes as keys of different shards.
func (s *store) BatchWrite(_ context.Context, r *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	for _, w := range r.Writes {
		if r.Atomic && write.Of(w).Key[0] != write.Of(r.Writes[0]).Key[0] {
			return nil, kvpb.Errorf(kvpb.Reason_REASON_CROSS_SHARD, "the keys lie in several shards")
		}
	}
	response, err := s.do(&kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}})
	return response.GetBatchWrite(), err
}

// Dump finds no collection. The tests of package router read real ones.
func (s *store) Dump(context.Context, *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	return &kvpb.DumpResponse{}, s.fail
}

// Records sends one record per message.
func (s *store) Records(_ context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scan = r
	if s.fail != nil {
		return s.fail
	}
	for _, record := range s.data.Scan(r) {
		if err := send(&kvpb.ScanResponse{Records: []*kvpb.Record{record}, NextPageToken: s.token}); err != nil {
			return err
		}
	}
	return s.failing
}
