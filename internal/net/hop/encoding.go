package hop

import (
	"errors"
	"strings"

	rpcstatus "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"storj.io/drpc"
	"storj.io/drpc/drpcerr"
	"storj.io/drpc/drpcmanager"
	"storj.io/drpc/drpcstream"
	"storj.io/drpc/drpcwire"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/internal/process/invariant"
)

// options configures DRPC, for both the caller and the server.
func options() drpcmanager.Options {
	return drpcmanager.Options{
		Reader: drpcwire.ReaderOptions{MaximumBufferSize: callstream.MaxMessageBytes},
		Stream: drpcstream.Options{MaximumBufferSize: maxReusedBytes},
	}
}

// encoding encodes and decodes protobuf messages for DRPC. It uses the fast code of package vtcodec, and writes
// directly into the stream's buffer.
type encoding struct{}

func (encoding) Marshal(m drpc.Message) ([]byte, error) { return vtcodec.Append(nil, m) }

// MarshalAppend appends the encoded message to the given buffer, which lets DRPC reuse that buffer.
func (encoding) MarshalAppend(to []byte, m drpc.Message) ([]byte, error) {
	return vtcodec.Append(to, m)
}

func (encoding) Unmarshal(from []byte, m drpc.Message) error { return vtcodec.Read(from, m) }

// finalStatus is the error with which the server ends every stream, even a successful one. DRPC errors have only a
// code and a text, so the text holds the encoded gRPC status.
type finalStatus struct{ *status.Status }

// statusCode marks a DRPC error that carries a gRPC status.
const statusCode = 1

func (e finalStatus) Code() uint64 { return statusCode }

func (e finalStatus) Error() string {
	text, err := proto.Marshal(e.Proto())
	// Marshal fails if the message is not valid UTF-8, for example because it quotes a binary key. In that case,
	// replace the invalid bytes and try again.
	if err != nil {
		said := status.New(e.Status.Code(), strings.ToValidUTF8(e.Message(), "?"))
		text, err = proto.Marshal(said.Proto())
	}
	invariant.NoError(err, "hop: write a status")
	return string(text)
}

// statusOf converts the DRPC error that ended a stream to a gRPC status. The status is OK if the stream ended
// normally.
func statusOf(err error) *status.Status {
	if drpcerr.Code(err) != statusCode {
		return status.New(codes.Unavailable, plain(err))
	}
	end := &rpcstatus.Status{}
	if proto.Unmarshal([]byte(err.Error()), end) != nil {
		return status.New(codes.Internal, "the other side ended the stream with a malformed status")
	}
	return status.FromProto(end)
}

// plain returns the innermost error's text, without DRPC's prefixes.
func plain(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}
