package playground

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// firstKeys are the sample keys that the playground writes at startup. They are used by the example commands in the
// startup message.
var firstKeys = [...]struct{ key, value string }{
	{"hello", "world"},
	{"fruit/apple", "red"},
	{"fruit/banana", "yellow"},
	{"fruit/lime", "green"},
}

// errMisread says that a sample key was read back with a wrong value. The read is not retried, because a retry could
// hide a bug.
var errMisread = errors.New("a first key was not read back as written")

// awaitFirstKeys writes the sample keys. It retries until ctx ends, because the router may still be starting. A key
// is written only if it is absent, so retrying is safe.
func (p *Playground) awaitFirstKeys(ctx context.Context) error {
	p.stage.Store(&stage{text: "writing the first keys"})
	var last error
	err := p.await(ctx, func() (bool, stage) {
		last = writeFirstKeys(ctx, p.plan.router.addr)
		switch kvpb.DetailOf(last).GetReason() {
		case kvpb.Reason_REASON_UNAUTHENTICATED, kvpb.Reason_REASON_PERMISSION_DENIED:
			p.say("Authentication is enabled, so the examples need credentials. `miructl auth reset-admin` replaces a lost password.")
			last = nil
		case kvpb.Reason_REASON_QUOTA_EXCEEDED:
			// Treat an exceeded quota as success, because the reply shows that the router is ready. A quota exists
			// only if this playground has run before, so the sample keys were already written then.
			last = nil
		}
		return last == nil || errors.Is(last, errMisread), stage{text: fmt.Sprintf("the first keys could not be written and read back: %v", last)}
	})
	return cmp.Or(err, last)
}

// writeFirstKeys writes the sample keys that are absent, and reads all sample keys back through the router. A value
// that the user has changed in an earlier run is preserved.
func writeFirstKeys(ctx context.Context, router string) error {
	conn, err := dial.GRPC("passthrough:///"+router, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	kv := kvpb.NewKVClient(conn)
	for _, first := range firstKeys {
		key, value := []byte(first.key), []byte(first.value)
		put, err := kv.Put(ctx, &kvpb.PutRequest{
			Key: key, Value: value,
			Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}},
		})
		if err != nil {
			return fmt.Errorf("put %s: %w", key, err)
		}
		if !put.Applied {
			value = put.GetPrevious().GetValue()
		}
		got, err := kv.Get(ctx, &kvpb.GetRequest{Key: key})
		if err != nil {
			return fmt.Errorf("get %s: %w", key, err)
		}
		if !got.Found || !bytes.Equal(got.Value, value) {
			return fmt.Errorf("%w: %s: wrote %q, read %q (found: %v)", errMisread, key, value, got.Value, got.Found)
		}
	}
	return nil
}
