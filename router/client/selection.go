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
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// selection is the namespace and the database that a client has selected. Both are sent with each call, and the
// router adds their prefix to the keys. A client whose keys already include the prefix has no selection.
type selection struct {
	pairs []string // the keys and values of the gRPC metadata
	// confirmed identifies the key prefix of the selected namespace and database, as a router first reported it. All
	// later calls send this value back.
	confirmed atomic.Pointer[string]
}

func newSelection(o Options) (*selection, error) {
	if o.Namespace == "" && o.Database == 0 && !o.PlainKeys {
		return nil, nil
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

// redirect adds the selected namespace and database to a call of the KV service, and sends the call to that service's
// alias. A router that is too old for such a selection does not know the alias, so it refuses the call instead of
// using the wrong keys.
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

// checkRouter fails if a router is too old for the selection of a namespace or database. No stream is then opened to
// that router, and calls go to other routers. The old router would just end the stream, which would leave the outcome
// of the stream's writes unknown.
func (s *selection) checkRouter(ctx context.Context, router kvpb.KVClient) error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dial.Timeout)
	defer cancel()
	if err := probe(ctx, router); isOldRouter(err) {
		return tooOldForSelection(err)
	}
	return nil
}

// skipOldRouter returns the error of a failed attempt. Once any router has confirmed the selection of namespace and
// database, a router that is too old for selections counts as unreachable. The call then waits for the other routers.
func (s *selection) skipOldRouter(failed *Error, router *endpoint) *Error {
	if s == nil || s.confirmed.Load() == nil || !isOldRouter(failed.cause) {
		return failed
	}
	return failure(nil, kvpb.Reason_REASON_SHUTTING_DOWN, "router %s is unavailable: %s", router.addr, tooOldMessage)
}

// confirmSelection returns once a router has accepted the credentials and the selected namespace and database.
func (c *Client) confirmSelection(ctx context.Context) error {
	err := c.callUnary(ctx, "connect", resumable, probe)
	if failed, ok := errors.AsType[*Error](err); ok && isOldRouter(failed.cause) {
		return tooOldForSelection(failed.cause)
	}
	return err
}

func probe(ctx context.Context, router kvpb.KVClient) error {
	_, err := router.BatchGet(ctx, &kvpb.BatchGetRequest{})
	return err
}

const tooOldMessage = "the router is too old for the options Namespace and Database: upgrade it, or use full keys"

func tooOldForSelection(cause error) error {
	return failure(cause, kvpb.Reason_REASON_UNIMPLEMENTED, "%s", tooOldMessage)
}
