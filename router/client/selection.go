package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// selection is the namespace and the database that a client has selected. Both are sent with each call, and the
// router adds their prefix to the keys. A nil selection means that the router adds no prefix.
type selection struct {
	pairs []string // the gRPC metadata that names the namespace and database, as alternating keys and values
	// confirmed is the key prefix of the selected namespace and database, as a router first reported it. Every later
	// call carries this prefix, and the router refuses the call if it would use a different one. So the client never
	// switches to other keys unnoticed.
	confirmed atomic.Pointer[string]
}

func newSelection(o Options) (*selection, error) {
	switch {
	case o.Namespace == "" && o.Database == 0 && !o.PlainKeys:
		return nil, nil
	case o.FullKeys:
		return nil, errors.New("client: give FullKeys without Namespace, Database and PlainKeys")
	}
	database := strconv.Itoa(o.Database)
	s := &selection{pairs: []string{plainkeys.DatabaseHeader, database}}
	var namespace []string
	if o.Namespace != "" {
		namespace = []string{o.Namespace}
		s.pairs = append(s.pairs, plainkeys.NamespaceHeader, o.Namespace)
	}
	if _, err := plainkeys.Parse(namespace, []string{database}, nil); err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return s, nil
}

// fullKeys adds the metadata of Options.FullKeys to each call.
type fullKeys struct{}

func (fullKeys) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{plainkeys.KeysHeader: plainkeys.FullKeys}, nil
}

func (fullKeys) RequireTransportSecurity() bool { return false }

func (s *selection) dialOptions() []grpc.DialOption {
	if s == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(s.interceptUnary), grpc.WithChainStreamInterceptor(s.interceptStream)}
}

func (s *selection) interceptUnary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	ctx, method = s.redirect(ctx, method)
	var header metadata.MD
	err := invoke(ctx, method, request, response, conn, append(options, grpc.Header(&header))...)
	if prefix := header[plainkeys.PrefixHeader]; len(prefix) == 1 {
		s.confirmed.CompareAndSwap(nil, &prefix[0])
	}
	return err
}

func (s *selection) interceptStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, method = s.redirect(ctx, method)
	return open(ctx, desc, conn, method, options...)
}

// redirect makes a KV call use the selected namespace and database, by adding them to the gRPC metadata.
//
// It also changes the service name in "method" to an alias. A server that would ignore the metadata then refuses
// the call, instead of using the wrong keys.
func (s *selection) redirect(ctx context.Context, method string) (context.Context, string) {
	method, isKV := plainkeys.PlainMethod(method)
	if !isKV {
		return ctx, method
	}
	ctx = metadata.AppendToOutgoingContext(ctx, s.pairs...)
	if prefix := s.confirmed.Load(); prefix != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, plainkeys.PrefixHeader, *prefix)
	}
	return ctx, method
}

// confirmSelection returns once a router has accepted the credentials and the selected namespace and database.
func (c *Client) confirmSelection(ctx context.Context) error {
	return c.callUnary(ctx, "connect", resumable, probe)
}

func probe(ctx context.Context, router kvpb.KVClient) error {
	_, err := router.BatchGet(ctx, &kvpb.BatchGetRequest{})
	return err
}
