package resp_test

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

func (m *model) StartInternal(r *kvpb.Request, respond func(*kvpb.Response)) {
	m.Start(context.Background(), r, respond)
}

func (m *model) holds(key []byte, c *kvpb.Condition) bool {
	old, ok := m.get(string(key))
	switch is := c.GetIs().(type) {
	case *kvpb.Condition_Absent:
		return !ok
	case *kvpb.Condition_Present:
		return ok
	case *kvpb.Condition_Version:
		return ok && old.version == is.Version
	case *kvpb.Condition_Value:
		return ok && string(old.value) == string(is.Value)
	}
	return true
}

// txn applies a transaction that needs no rollback.
func (m *model) txn(r *kvpb.TxnRequest) *kvpb.Response {
	if d := write.CheckTxn(r); d != nil {
		return refuse(d.Reason, "%s", d.Message)
	}
	result := &kvpb.TxnResponse{Succeeded: true, Applied: true}
	for _, c := range r.Compare {
		result.Succeeded = result.Succeeded && m.holds(c.Key, c.Condition)
	}
	for _, op := range write.Branch(r, result) {
		answer := &kvpb.TxnAnswer{}
		if get := op.GetGet(); get != nil {
			answer.Is = &kvpb.TxnAnswer_Get{Get: m.applyGet(get).GetGet()}
		} else if a := answerOf(m.apply(requestOf(op.GetWrite()))); a.GetError() != nil {
			answer.Is = &kvpb.TxnAnswer_Error{Error: a.GetError()}
		} else {
			answer.Is = &kvpb.TxnAnswer_Write{Write: a}
		}
		result.Answers = append(result.Answers, answer)
	}
	return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}}
}

// intercepted is a model behind a function that may block, or answer in its place.
type intercepted struct {
	*model
	before func(*kvpb.Request) *kvpb.Response
}

func (s intercepted) Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response)) {
	go func() {
		if answer := s.before(r); answer != nil {
			respond(answer)
			return
		}
		s.model.Start(ctx, r, respond)
	}()
}

func (s intercepted) StartInternal(r *kvpb.Request, respond func(*kvpb.Response)) {
	s.Start(context.Background(), r, respond)
}
