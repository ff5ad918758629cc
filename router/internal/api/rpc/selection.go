package rpc

import (
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/tap"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// registerPlainKV registers the KV service under a second name, plainkeys.Service. Clients use this name if they
// select a namespace or database.
//
// The name makes a server that would ignore the selection refuse the call, instead of using the root namespace.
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
	if keys := call.Header[plainkeys.KeysHeader]; len(keys) > 0 {
		caller.SelectFullKeys(keys)
	}
}
