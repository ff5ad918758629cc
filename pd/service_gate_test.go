package pd

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// Only the gate measures a message before it decodes it, so its refusal shows that the gate's
// budgets and deadlines cover a method.
func TestEveryMethodReceivesUnknownCallersThroughTheGate(t *testing.T) {
	ca, config := tlstest.NewAuthority(t), protected(t)
	config.TLS = ca.Node(t)
	config.TLS.RequireRole, config.TLS.ClientCertOptional = true, true
	leader, _, _ := pair(t, config)
	creds, _ := ca.Anonymous().Client()
	conn, _ := grpc.NewClient(leader.Addr(), grpc.WithTransportCredentials(creds))
	defer conn.Close()
	truncated := &emptypb.Empty{}
	truncated.ProtoReflect().SetUnknown([]byte{0xff})

	for service, info := range leader.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/"+service+"/"+m.Name)
			if err != nil {
				t.Fatal(err)
			}
			stream.SendMsg(truncated)
			got := status.Convert(stream.RecvMsg(&emptypb.Empty{}))
			measured := strings.Contains(got.Message(), "too many fields")
			refusedUnread := m.IsServerStream && (got.Code() == codes.Unauthenticated || strings.Contains(got.Message(), "node certificate"))
			if !measured && !refusedUnread {
				t.Errorf("%s/%s: %v", service, m.Name, got)
			}
		}
	}
}
