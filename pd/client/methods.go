package client

import (
	"strings"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	oldreflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file describes the RPC methods of a placement driver. Drivers and routers both use the description to check
// and forward calls.

// Audience is the group of callers that may use an RPC method while authentication is enabled.
type Audience int

// The groups of callers to which an RPC method can be open.
const (
	ForAdministrators Audience = iota
	ForMonitors
	ForUsers
	ForProcesses // for the cluster's own stores and routers
	ForAll
)

// audiences lists the calls that are not restricted to administrators. Any other call, including one that is added
// later, is for administrators only.
var audiences = map[string]Audience{
	pdpb.PD_Discover_FullMethodName:        ForAll,
	pdpb.Discovery_Discover_FullMethodName: ForAll,
	healthpb.Health_Check_FullMethodName:   ForAll,
	healthpb.Health_Watch_FullMethodName:   ForAll,
	healthpb.Health_List_FullMethodName:    ForAll,

	reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName:    ForAll,
	oldreflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName: ForAll,

	// These calls skip the usual permission check. They work without a leading driver, and the Diagnostics service
	// checks the caller's certificate itself.
	diagpb.Diagnostics_GetPage_FullMethodName:         ForAll,
	diagpb.Diagnostics_ListKnownStores_FullMethodName: ForAll,

	pdpb.PD_Register_FullMethodName:     ForProcesses,
	pdpb.PD_ReplaceStore_FullMethodName: ForProcesses,
	pdpb.PD_CheckRebuilt_FullMethodName: ForProcesses,
	pdpb.PD_Heartbeat_FullMethodName:    ForProcesses,
	pdpb.PD_WatchRoutes_FullMethodName:  ForProcesses,
	pdpb.PD_AttachRouter_FullMethodName: ForProcesses,
	pdpb.PD_OfferRecords_FullMethodName: ForProcesses,

	pdpb.PD_AnswerKeptCall_FullMethodName: ForProcesses,

	pdpb.Access_WhoAmI_FullMethodName:      ForUsers,
	pdpb.Access_SetPassword_FullMethodName: ForUsers,

	pdpb.Access_ListNamespaces_FullMethodName: ForUsers,

	pdpb.PD_ClusterStatus_FullMethodName:         ForMonitors,
	pdpb.PD_ListStores_FullMethodName:            ForMonitors,
	pdpb.PD_ListShards_FullMethodName:            ForMonitors,
	pdpb.Placement_PlanBalance_FullMethodName:    ForMonitors,
	pdpb.Placement_ListOperators_FullMethodName:  ForMonitors,
	pdpb.Placement_ListEvents_FullMethodName:     ForMonitors,
	pdpb.Placement_ListSchedulers_FullMethodName: ForMonitors,
	pdpb.Placement_Why_FullMethodName:            ForMonitors,
	pdpb.Placement_GetConfig_FullMethodName:      ForMonitors,
}

// AudienceOf returns who may call the RPC method with the given full name.
func AudienceOf(method string) Audience { return audiences[method] }

// Messages returns constructors for a method's request and response.
func Messages(method string) (newRequest, newResponse func() proto.Message, err error) {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return nil, nil, status.Errorf(codes.Unimplemented, "%s: %v", method, err)
	}
	of := found.(protoreflect.MethodDescriptor)
	newRequest, err = maker(of.Input())
	if err != nil {
		return nil, nil, err
	}
	newResponse, err = maker(of.Output())
	return newRequest, newResponse, err
}

func maker(of protoreflect.MessageDescriptor) (func() proto.Message, error) {
	t, err := protoregistry.GlobalTypes.FindMessageByName(of.FullName())
	if err != nil {
		return nil, status.Errorf(codes.Unimplemented, "%s: %v", of.FullName(), err)
	}
	return func() proto.Message { return t.New().Interface() }, nil
}
