package resp_test

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// StartWait polls the shard. It is no request that count or hold sees.
func (s *fakeStore) StartWait(ctx context.Context, key []byte, seen uint64, respond func(bool, uint64, *kvpb.ErrorDetail)) {
	wait := &kvpb.Request{Call: &kvpb.Request_Wait{Wait: &kvpb.WaitRequest{Key: key, Version: seen}}}
	go func() {
		for ctx.Err() == nil {
			if r := s.data.Do(wait); r.GetError() != nil || r.GetWait().Changed {
				respond(r.GetWait().GetChanged(), r.GetWait().GetVersion(), r.GetError())
				return
			}
			time.Sleep(time.Millisecond)
		}
		respond(false, 0, nil)
	}()
}
