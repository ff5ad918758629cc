package target

import (
	"context"
	"errors"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// stream is a KV that uses Miruvor's Go client, which batches concurrent calls into shared messages.
type stream struct {
	client *client.Client
	end    []byte // where scans end
}

func openStream(ctx context.Context, o Options) (KV, error) {
	c, err := client.Open(ctx, strings.Join(o.Endpoints, ","), client.Options{
		Credentials: o.Credentials, User: o.Login.User, Password: o.Login.Secret, Namespace: o.Namespace,
	})
	if err != nil {
		return nil, err
	}
	// Only a caller with a prefix has its permissions checked here. Others may connect before the shards have leaders.
	if o.Prefix != "" {
		if _, _, err := c.Get(ctx, o.probeKey()); err != nil {
			c.Close()
			return nil, err
		}
	}
	return stream{client: c, end: prefixEnd(o.Prefix)}, nil
}

func (s stream) Get(ctx context.Context, key []byte) ([]byte, bool, error) {
	record, found, err := s.client.Get(ctx, key)
	return record.Value, found, err
}

func (s stream) Put(ctx context.Context, key, value []byte) error {
	_, err := s.client.Put(ctx, key, value)
	return err
}

func (s stream) Scan(ctx context.Context, start []byte, limit int) (records int, _ error) {
	for _, err := range s.client.Scan(ctx, client.Range{Start: start, End: s.end, Limit: uint64(limit), WithTypes: true}) {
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
	return failure(e.Kind, e.Reason)
}

func failure(k kvpb.Kind, r kvpb.Reason) Failure {
	return Failure{Refused: k == kvpb.Kind_KIND_REFUSED, Reason: k.Word() + " " + kvpb.RowOf(r).Name(), Denied: deniedReason(r)}
}

func (s stream) Close() error { return s.client.Close() }
