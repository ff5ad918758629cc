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

// kvMethods begins the full names of the methods of the KV service.
const kvMethods = "/miruvor.kv.v1.KV/"

// newGate returns the gate, which bounds the resources that gRPC calls use before their requests reach admission
// control.
func (s *service) newGate() *untrusted.Gate {
	return untrusted.NewGate(untrusted.Config{
		Trust: trustOf, AdmitUnknown: admitUnknown, AdmitUser: claimConnection,
		// Allow one call per connection in addition, because each Go client keeps one stream open.
		MaxCalls: int64(s.config.MaxClients+s.config.MaxWatches) + maxUnaryCalls(s.config.MaxInflightBytes),
		MaxBytes: maxReceivingBytes(s.config.MaxInflightBytes),
		OnBusy:   func() { s.calls.Dispatcher.CountRejection(dispatch.CauseReceiving) },
	})
}

// trustOf classifies the caller as a node, a user or unknown. It may wait for a password to be hashed. Without
// authentication every caller counts as a user.
func trustOf(ctx context.Context) untrusted.Trust {
	switch method, _ := grpc.Method(ctx); {
	case method == relaypb.Relay_Forward_FullMethodName && tlsconfig.PeerFrom(ctx).Node:
		return untrusted.Node
	case guard.From(ctx).Err() == nil:
		return untrusted.User
	}
	return untrusted.Unknown
}

// admitUnknown refuses an unauthenticated call of the KV service as soon as its headers arrive. KV.Stream is let
// through, and refuses each request instead. Go clients take the end of a stream for a lost connection, and would
// report an unknown outcome rather than the missing credentials.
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

// claimConnection counts a connection against the connection limit of the namespace that its first call uses. Over
// that limit it refuses only the calls of the KV service, so health checks and miructl still work. KV.Stream is let
// through and refuses each request instead, for the reason that admitUnknown gives.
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

// claimSlot counts a call's connection against the limit of the caller's namespace, unless the connection is already
// counted for a namespace.
func claimSlot(ctx context.Context) *kvpb.ErrorDetail {
	slot, _ := ctx.Value(slotKey{}).(*listen.Slot)
	if slot == nil || slot.Claimed() {
		return nil
	}
	return guard.From(ctx).ClaimConnection(slot)
}

// slotKey is the context key for the listen.Slot of a call's connection. It is set only if the connection was not yet
// counted for a namespace when the call began.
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
