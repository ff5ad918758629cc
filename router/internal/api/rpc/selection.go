package rpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// A call of the KV service may select a namespace and a database. guard.Caller.Keyspace turns that selection into a
// key prefix. Each method first adds the prefix to the call's keys, so that all later checks see the full keys. For
// watches, the package "watch" adds the prefix.

// registerPlainKV registers the KV service under a second name, plainkeys.Service. Clients use this name if they
// select a namespace or database.
//
// The name protects them from old routers. An old router would ignore the selection, and use the keys of the root
// namespace. But it does not know the second name, so it refuses the call.
func registerPlainKV(services grpc.ServiceRegistrar, s *service) {
	plain := kvpb.KV_ServiceDesc
	plain.ServiceName = plainkeys.Service
	services.RegisterService(&plain, s)
}

// describedServices lists the services for gRPC reflection. It leaves out PlainKV, which is only an alias of the KV
// service and has no protobuf descriptor.
type describedServices struct{ *grpc.Server }

// GetServiceInfo lists the services for gRPC reflection. It implements reflection.ServiceInfoProvider.
func (s describedServices) GetServiceInfo() map[string]grpc.ServiceInfo {
	services := s.Server.GetServiceInfo()
	delete(services, plainkeys.Service)
	return services
}

// selectKeyspace sets the caller's namespace and database from the call's headers.
func selectKeyspace(caller *guard.Caller, call *tap.Info) {
	namespace, database := call.Header[plainkeys.NamespaceHeader], call.Header[plainkeys.DatabaseHeader]
	isPlainKV := strings.HasPrefix(call.FullMethodName, "/"+plainkeys.Service+"/")
	if isPlainKV || (len(namespace)+len(database) > 0 && strings.HasPrefix(call.FullMethodName, kvMethods)) {
		caller.Select(namespace, database, call.Header[plainkeys.PrefixHeader])
	}
}

// confirmSelection tells a gRPC client the key prefix of the namespace and database that it has selected.
func confirmSelection(ctx context.Context, keys *plainkeys.Keyspace) {
	if keys != nil {
		// This fails only if the context does not belong to a gRPC call.
		_ = grpc.SetHeader(ctx, metadata.Pairs(plainkeys.PrefixHeader, keys.Confirmation()))
	}
}

// fullKey adds the prefix of the selected namespace and database to a key. Use it only for calls whose responses
// contain no keys, because nothing removes the prefix again.
func fullKey(ctx context.Context, action string, key []byte) ([]byte, *kvpb.ErrorDetail) {
	keys, d := guard.From(ctx).Keyspace(ctx, action)
	if d != nil {
		return nil, d
	}
	return keys.FullKey(key)
}

// refuseSelection refuses a caller that has selected a namespace or database. It is for calls that work on the
// keys of all namespaces.
func refuseSelection(ctx context.Context, action string) *kvpb.ErrorDetail {
	keys, d := guard.From(ctx).Keyspace(ctx, action)
	if keys != nil {
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%s concerns the whole cluster: use a client without a namespace and a database", action)
	}
	return d
}
