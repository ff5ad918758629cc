package rpc

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// auditRule says how a call appears in the audit log.
type auditRule struct {
	// effectOf describes a request after it has been served. It returns nil for one that needs no line.
	effectOf func(request any) *guard.Effect
	// exemption says why a call without effectOf gets no line from this table.
	exemption string
}

func audited[R any](effectOf func(R) *guard.Effect) auditRule {
	return auditRule{effectOf: func(request any) *guard.Effect { return effectOf(request.(R)) }}
}

var (
	onlyReads  = auditRule{exemption: "it only reads"}
	writesKeys = auditRule{exemption: "it writes single keys, of which guard.Caller.AuditRestore records those that hold libraries"}
)

// auditRules has a row for each call of the services KV, Load and Diagnostics, which a test enforces. The calls for the
// placement driver are audited by their audience (admin.go).
var auditRules = map[string]auditRule{
	kvpb.KV_DeleteRange_FullMethodName: audited(effectOfDeleteRange),
	kvpb.KV_CreateCut_FullMethodName:   audited(effectOnAllKeys),
	kvpb.KV_ReleaseCut_FullMethodName:  audited(effectOnAllKeys),
	kvpb.KV_SetMode_FullMethodName:     audited(effectOfSetMode),
	kvpb.KV_SetGate_FullMethodName:     audited(effectOfSetGate),
	kvpb.KV_SetEtcd_FullMethodName:     audited(effectOfSetEtcd),

	kvpb.KV_Put_FullMethodName:            writesKeys,
	kvpb.KV_Delete_FullMethodName:         writesKeys,
	kvpb.KV_Increment_FullMethodName:      writesKeys,
	kvpb.KV_IncrementFloat_FullMethodName: writesKeys,
	kvpb.KV_Append_FullMethodName:         writesKeys,
	kvpb.KV_SetRange_FullMethodName:       writesKeys,
	kvpb.KV_Expire_FullMethodName:         writesKeys,
	kvpb.KV_BatchWrite_FullMethodName:     writesKeys,
	kvpb.KV_Txn_FullMethodName:            writesKeys,
	kvpb.KV_Load_FullMethodName:           writesKeys,
	kvpb.KV_BatchLoad_FullMethodName:      writesKeys,
	kvpb.KV_StandbyWrite_FullMethodName:   writesKeys,
	kvpb.KV_Stream_FullMethodName:         writesKeys,

	kvpb.KV_Get_FullMethodName:             onlyReads,
	kvpb.KV_BatchGet_FullMethodName:        onlyReads,
	kvpb.KV_Scan_FullMethodName:            onlyReads,
	kvpb.KV_Dump_FullMethodName:            onlyReads,
	kvpb.KV_Watch_FullMethodName:           onlyReads,
	kvpb.KV_Watches_FullMethodName:         onlyReads,
	kvpb.KV_ScanCut_FullMethodName:         onlyReads,
	kvpb.KV_CutChanges_FullMethodName:      onlyReads,
	kvpb.KV_CreateSnapshot_FullMethodName:  onlyReads,
	kvpb.KV_GetSnapshot_FullMethodName:     onlyReads,
	kvpb.KV_ScanSnapshot_FullMethodName:    onlyReads,
	kvpb.KV_ReleaseSnapshot_FullMethodName: onlyReads,

	loadpb.Load_KillClients_FullMethodName:    {exemption: "load.Service writes the line, because the console calls it too"},
	loadpb.Load_GetLoad_FullMethodName:        onlyReads,
	loadpb.Load_ListClients_FullMethodName:    onlyReads,
	loadpb.Load_CountNamespace_FullMethodName: onlyReads,

	diagpb.Diagnostics_GetPage_FullMethodName:         audited(effectOfGetPage),
	diagpb.Diagnostics_ListKnownStores_FullMethodName: onlyReads,
}

// effectOfDeleteRange names full keys, because the call has added the prefix of the client's database to the request.
func effectOfDeleteRange(r *kvpb.DeleteRangeRequest) *guard.Effect {
	keys := guard.Span{Start: r.Start, End: r.End}
	if len(r.Prefix) > 0 {
		keys = guard.Span{Start: r.Prefix, End: kvpb.PrefixEnd(r.Prefix)}
	}
	return &guard.Effect{Target: keys.String()}
}

func effectOnAllKeys(any) *guard.Effect { return &guard.Effect{Target: guard.Span{}.String()} }

// effectOfSetMode leaves out the standby mode, which the process that feeds a standby sets again and again.
func effectOfSetMode(r *kvpb.SetModeRequest) *guard.Effect {
	if r.Mode == nil || r.Mode.Kind == kvpb.ModeKind_MODE_KIND_STANDBY {
		return nil
	}
	return &guard.Effect{Target: r.Mode.Kind.String()}
}

// effectOfSetGate leaves out the loading gate, which each round of a copy sets.
func effectOfSetGate(r *kvpb.SetGateRequest) *guard.Effect {
	if r.Gate.GetEpoch() == 0 || r.Gate.Kind == kvpb.GateKind_GATE_KIND_LOADING {
		return nil
	}
	return &guard.Effect{Target: r.Gate.Kind.String() + " " + string(r.Gate.Prefix)}
}

func effectOfSetEtcd(r *kvpb.SetEtcdRequest) *guard.Effect {
	return &guard.Effect{Target: "the etcd of namespace " + r.Namespace}
}

func effectOfGetPage(r *diagpb.GetPageRequest) *guard.Effect {
	if !r.Page.IsProfile() {
		return nil
	}
	return &guard.Effect{Target: r.Path() + " of " + cmp.Or(r.Process, "this router"), Always: true}
}

// auditingRegistrar wraps the handlers of the calls that [auditRules] audits. Other calls cost nothing.
type auditingRegistrar struct{ grpc.ServiceRegistrar }

// RegisterService implements grpc.ServiceRegistrar.
func (r auditingRegistrar) RegisterService(service *grpc.ServiceDesc, implementation any) {
	ruleOf := func(method string) auditRule {
		return auditRules[plainkeys.KVMethod("/"+service.ServiceName+"/"+method)]
	}
	wrapped := *service
	wrapped.Methods, wrapped.Streams = slices.Clone(service.Methods), slices.Clone(service.Streams)
	for i, m := range service.Methods {
		if rule := ruleOf(m.MethodName); rule.effectOf != nil {
			wrapped.Methods[i].Handler = rule.wrapUnary(actionOf(m.MethodName), m.Handler)
		}
	}
	for i, s := range service.Streams {
		if rule := ruleOf(s.StreamName); rule.effectOf != nil {
			wrapped.Streams[i].Handler = rule.wrapStream(actionOf(s.StreamName), s.Handler)
		}
	}
	r.ServiceRegistrar.RegisterService(&wrapped, implementation)
}

func (rule auditRule) wrapUnary(action string, handle grpc.MethodHandler) grpc.MethodHandler {
	return func(service any, ctx context.Context, receive func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		call := &auditedCall{receive: receive}
		response, err := handle(service, ctx, call.RecvMsg, intercept)
		rule.record(ctx, action, call.request, err)
		return response, err
	}
}

func (rule auditRule) wrapStream(action string, handle grpc.StreamHandler) grpc.StreamHandler {
	return func(service any, stream grpc.ServerStream) error {
		call := &auditedCall{ServerStream: stream, receive: stream.RecvMsg}
		err := handle(service, call)
		rule.record(stream.Context(), action, call.request, err)
		return err
	}
}

func (rule auditRule) record(ctx context.Context, action string, request any, err error) {
	if request == nil || (err != nil && isTurnedAway(ctx, err)) {
		return
	}
	if effect := rule.effectOf(request); effect != nil {
		effect.Err = err
		guard.From(ctx).Audit(action, effect)
	}
}

// isTurnedAway reports whether a call has failed for lack of credentials, permissions or quota. The guard records such
// refusals, at a limited rate.
func isTurnedAway(ctx context.Context, err error) bool {
	reason := kvpb.DetailOf(err).GetReason()
	return reason == kvpb.Reason_REASON_PERMISSION_DENIED || reason == kvpb.Reason_REASON_QUOTA_EXCEEDED ||
		(guard.From(ctx).Err() != nil && !isNode(ctx))
}

// auditedCall keeps the request of a call. A unary call has no ServerStream.
type auditedCall struct {
	grpc.ServerStream
	receive func(any) error
	request any
}

// RecvMsg implements grpc.ServerStream.
func (c *auditedCall) RecvMsg(m any) error {
	err := c.receive(m)
	if err == nil {
		c.request = m
	}
	return err
}
