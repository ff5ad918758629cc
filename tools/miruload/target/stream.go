package target

import (
	"context"
	"errors"
	"strings"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// stream is a KV that uses Miruvor's Go client, which batches concurrent calls into shared messages.
type stream struct {
	client *client.Client
}

func openStream(ctx context.Context, o Options) (KV, error) {
	c, err := client.Open(ctx, strings.Join(o.Endpoints, ","), client.Options{Credentials: o.Credentials, User: o.Login.User, Password: o.Login.Secret})
	if err != nil {
		// Reword the error, so that it names the command-line flags instead of the Go client's options.
		return nil, errors.New(dial.Explain(err.Error()))
	}
	return stream{client: c}, nil
}

func (s stream) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	record, found, err := s.client.Get(ctx, key)
	return record.Value, found, err
}

func (s stream) Put(ctx context.Context, key, value []byte) error {
	_, err := s.client.Put(ctx, key, value)
	return err
}

func (s stream) Scan(ctx context.Context, start []byte, limit int) (records int, err error) {
	for _, err := range s.client.Scan(ctx, client.Range{Start: start, Limit: uint64(limit)}) {
		if err != nil {
			return records, err
		}
		records++
	}
	return records, nil
}

func (s stream) Explain(err error) Failure {
	var e *client.Error
	if !errors.As(err, &e) {
		return Failure{Reason: "unknown: " + err.Error()}
	}
	return failure(e.Kind, e.Reason, e.WrongType)
}

func failure(k kvpb.Kind, r kvpb.Reason, wrongType bool) Failure {
	return Failure{Refused: k == kvpb.Kind_KIND_REFUSED, Reason: k.Word() + " " + kvpb.RowOf(r).Name(), WrongType: wrongType}
}

func (s stream) Close() error { return s.client.Close() }
