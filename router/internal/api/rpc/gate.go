package rpc

import (
	"context"
	"strings"
	"unicode"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/net/untrusted"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// kvMethods is the prefix of the full gRPC method names of the KV service.
const kvMethods = "/miruvor.kv.v1.KV/"

// newGate returns the gate, which limits the number of open gRPC calls and the memory for receiving their messages.
// The router's other limits cannot do that, because they see a request only after it has been received in full.
func (s *service) newGate() *untrusted.Gate {
	return untrusted.NewGate(untrusted.Config{
		Trust: trustOf, AdmitUnknown: admitUnknown, AdmitUser: claimConnection,
		// The limit on open calls is the sum of the limits on connections, watches and unary calls. Connections count
		// because each Go client keeps one stream open.
		MaxCalls: int64(s.config.MaxClients+s.config.MaxWatches) + maxUnaryCalls(s.config.MaxInflightBytes),
		MaxBytes: maxReceivingBytes(s.config.MaxInflightBytes),
		OnBusy:   func() { s.calls.Dispatcher.CountRejection(dispatch.CauseReceiving) },
	})
}

// trustOf classifies the caller as another process of the cluster, an authenticated user, or unknown. It may block
// while the caller's password is hashed. With authentication off, every client counts as a user.
func trustOf(ctx context.Context) untrusted.Trust {
	switch method, _ := grpc.Method(ctx); {
	case method == relaypb.Relay_Forward_FullMethodName && tlsconfig.PeerFrom(ctx).Node:
		return untrusted.Node
	case guard.From(ctx).Err() == nil:
		return untrusted.User
	}
	return untrusted.Unknown
}

// admitUnknown decides whether an unauthenticated call may proceed, as soon as its headers arrive. It refuses all
// calls of the KV service except KV.Stream, whose requests are refused one by one later.
//
// If the stream itself were refused, a Go client would assume a lost connection. It would then report an unknown
// outcome instead of missing credentials.
func admitUnknown(ctx context.Context, fullMethod string) error {
	fullMethod = plainkeys.KVMethod(fullMethod)
	method, isKV := strings.CutPrefix(fullMethod, kvMethods)
	if !isKV || fullMethod == kvpb.KV_Stream_FullMethodName {
		return nil
	}
	if d := guard.From(ctx).Authenticate(actionOf(method), ""); d != nil {
		return kvpb.Error(d)
	}
	return nil
}

// claimConnection counts a connection against a namespace's connection limit. The connection's first call decides the
// namespace. If the limit is exceeded:
//   - Health checks and miructl still work.
//   - KV.Stream may open, but each request on it is refused. If the stream itself were refused, a Go client would
//     assume a lost connection.
//   - All other calls of the KV service are refused.
func claimConnection(ctx context.Context, fullMethod string) error {
	if fullMethod == relaypb.Relay_Forward_FullMethodName {
		return nil
	}
	method := plainkeys.KVMethod(fullMethod)
	if d := claimSlot(ctx); d != nil && strings.HasPrefix(method, kvMethods) && method != kvpb.KV_Stream_FullMethodName {
		return kvpb.Error(d)
	}
	return nil
}

// claimSlot counts a call's connection against the connection limit of the caller's namespace, and returns an error
// if that limit is exceeded. It does nothing if the connection has already been counted.
func claimSlot(ctx context.Context) *kvpb.ErrorDetail {
	slot, _ := ctx.Value(slotKey{}).(*listen.Slot)
	if slot == nil || slot.Claimed() {
		return nil
	}
	return guard.From(ctx).ClaimConnection(slot)
}

// slotKey is the context key for a listen.Slot, which represents a connection in the count of open connections. A
// call uses the slot to charge its connection to the caller's namespace. This is needed only once, so the
// connection's later calls get no slot.
type slotKey struct{}

// actionOf names a method as the audit log does: BatchGet is batch_get.
func actionOf(method string) string {
	var action strings.Builder
	for i, r := range method {
		if i > 0 && unicode.IsUpper(r) {
			action.WriteByte('_')
		}
		action.WriteRune(unicode.ToLower(r))
	}
	return action.String()
}
