package rpc

import (
	"path"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
)

func TestEveryCallIsAuditedOrSaysWhyNot(t *testing.T) {
	var methods []string
	for _, service := range []grpc.ServiceDesc{kvpb.KV_ServiceDesc, loadpb.Load_ServiceDesc, diagpb.Diagnostics_ServiceDesc} {
		for _, m := range service.Methods {
			methods = append(methods, path.Join("/", service.ServiceName, m.MethodName))
		}
		for _, s := range service.Streams {
			methods = append(methods, path.Join("/", service.ServiceName, s.StreamName))
		}
	}
	for _, method := range methods {
		if rule := auditRules[method]; (rule.effectOf == nil) == (rule.exemption == "") {
			t.Errorf("%s needs a row in auditRules, with either its effect or an exemption", method)
		}
	}
	if len(auditRules) != len(methods) {
		t.Errorf("auditRules has %d rows for %d calls", len(auditRules), len(methods))
	}
}
