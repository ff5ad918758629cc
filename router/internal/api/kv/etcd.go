package kv

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/write"
)

var setEtcd = calls.Row[*kvpb.SetEtcdRequest]{
	Action: "set_etcd", Scope: calls.WholeCluster, Administers: true,
	Audit: func(r *kvpb.SetEtcdRequest) *guard.Effect {
		return &guard.Effect{Target: "the etcd of namespace " + r.Namespace}
	},
}

// SetEtcd sends the commands of an etcd that are an administrator's. It does not consult the access policy, so the head
// can exist before any client can reach the namespace.
func (s *Service) SetEtcd(ctx context.Context, r *kvpb.SetEtcdRequest) (_ *kvpb.SetEtcdResponse, err error) {
	call, d := setEtcd.Admit(ctx, s.calls, r)
	if d != nil {
		return nil, kvpb.Error(d)
	}
	defer func() { call.Done(err) }()
	if err := keyspace.CheckName(r.Namespace); err != nil {
		return nil, kvpb.Error(write.Refusal(err))
	}
	var commands []etcd.Command
	if r.Create {
		commands = append(commands, etcd.Command{Kind: etcd.Create, HistoryMs: r.HistoryMs})
	}
	if r.HistoryMs != 0 { // Create leaves an existing head as it is.
		commands = append(commands, etcd.Command{Kind: etcd.SetHistory, HistoryMs: r.HistoryMs})
	}
	if r.Jump {
		commands = append(commands, etcd.Command{Kind: etcd.Jump})
	}
	if commands == nil {
		commands = []etcd.Command{{Kind: etcd.Nothing}}
	}
	response := &kvpb.SetEtcdResponse{}
	for i := range commands {
		out, err := s.runInEtcd(ctx, r.Namespace, &commands[i])
		if err != nil {
			return nil, err
		}
		response.Revision = out.Revision
	}
	return response, nil
}

// etcdBusyPause is shorter than the rest that follows an etcd's long work, so a waiting command gets its turn (E23).
const etcdBusyPause = 20 * time.Millisecond

// runInEtcd repeats a command that meets divided work (E21).
func (s *Service) runInEtcd(ctx context.Context, namespace string, c *etcd.Command) (etcd.Outcome, error) {
	for {
		out, err := s.sendToEtcd(ctx, namespace, c)
		switch out.Refusal {
		case etcd.Unfinished:
		case etcd.Busy:
			select {
			case <-time.After(etcdBusyPause):
			case <-ctx.Done():
				return out, err
			}
		default:
			return out, err
		}
	}
}

func (s *Service) sendToEtcd(ctx context.Context, namespace string, c *etcd.Command) (etcd.Outcome, error) {
	if err := c.Validate(); err != nil {
		return etcd.Outcome{}, kvpb.Error(write.Refusal(err))
	}
	head := etcd.Prefix(keyspace.EtcdPrefix(namespace)).Head()
	response, err := s.calls.Await(guard.Trusted(ctx), write.Etcd(head, c.Encode(), 0))
	if err != nil {
		return etcd.Outcome{}, err
	}
	out, err := etcd.DecodeOutcome(response.GetGeneric().GetText())
	switch {
	case err != nil:
		return out, kvpb.Error(kvpb.Detail(kvpb.Reason_REASON_FAULT, "the etcd in namespace %s: %v", namespace, err))
	case out.Refusal != 0:
		return out, kvpb.Error(write.Refusal(out.Refusal))
	}
	return out, nil
}
