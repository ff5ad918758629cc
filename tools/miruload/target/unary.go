package target

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer/roundrobin"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// unary is a KV that makes one unary gRPC call to Miruvor for each operation, as a generated client in any
// language does.
type unary struct {
	conn *grpc.ClientConn
	kv   kvpb.KVClient
	end  []byte // where scans end
}

func openUnary(ctx context.Context, o Options) (KV, error) {
	if o.Credentials == nil {
		o.Credentials = insecure.NewCredentials()
	}
	routers := manual.NewBuilderWithScheme("routers")
	var state resolver.State
	for _, addr := range o.Endpoints {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: addr, ServerName: addr})
	}
	routers.InitialState(state)
	conn, err := dial.GRPC("routers:///", grpc.WithResolvers(routers), dial.FromContext(ctx).Option(),
		grpc.WithTransportCredentials(o.Credentials),
		dial.Authorization(o.Login.User, o.Login.Secret, ""),
		grpc.WithDefaultServiceConfig(fmt.Sprintf(`{"loadBalancingConfig": [{%q: {}}]}`, roundrobin.Name)))
	if err != nil {
		return nil, err
	}
	u := unary{conn: conn, kv: kvpb.NewKVClient(conn), end: prefixEnd(o.Prefix)}
	if o.Namespace != "" {
		u.kv = kvpb.NewKVClient(inNamespace{conn, o.Namespace})
	}
	if _, err := u.kv.Get(ctx, &kvpb.GetRequest{Key: o.probeKey()}, grpc.WaitForReady(true)); err != nil {
		conn.Close()
		return nil, err
	}
	return u, nil
}

// inNamespace sends the calls of a connection to a namespace. It uses the service PlainKV, as the clients do.
type inNamespace struct {
	conn *grpc.ClientConn
	name string
}

func (n inNamespace) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	method, _ = plainkeys.PlainMethod(method)
	return n.conn.Invoke(metadata.AppendToOutgoingContext(ctx, plainkeys.NamespaceHeader, n.name), method, request, response, options...)
}

func (n inNamespace) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	method, _ = plainkeys.PlainMethod(method)
	return n.conn.NewStream(metadata.AppendToOutgoingContext(ctx, plainkeys.NamespaceHeader, n.name), desc, method, options...)
}

func (u unary) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	answer, err := u.kv.Get(ctx, &kvpb.GetRequest{Key: key})
	return answer.GetValue(), answer.GetFound(), err
}

func (u unary) Put(ctx context.Context, key, value []byte) error {
	_, err := u.kv.Put(ctx, &kvpb.PutRequest{Key: key, Value: value})
	return err
}

func (u unary) Scan(ctx context.Context, start []byte, limit int) (records int, err error) {
	answers, err := u.kv.Scan(ctx, &kvpb.ScanRequest{Start: start, End: u.end, Limit: uint64(limit), WithTypes: true})
	if err != nil {
		return 0, err
	}
	for {
		page, err := answers.Recv()
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if err != nil {
			return records, err
		}
		records += len(page.Records)
	}
}

func (u unary) Explain(err error) Failure {
	if d := kvpb.DetailOf(err); d != nil {
		return failure(d.Kind, d.Reason)
	}
	return Failure{Reason: "unknown " + status.Code(err).String()}
}

func (u unary) Close() error { return u.conn.Close() }
