package kvpb_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

var update = flag.Bool("update", false, "write docs/reference/errors.md instead of comparing it")

const document = "../../docs/reference/errors.md"

// Every value of the enum has exactly one row, and every cell is filled in.
func TestEveryReasonHasARow(t *testing.T) {
	rows := kvpb.Rows()
	for number, name := range kvpb.Reason_name {
		n := 0
		for _, row := range rows {
			if row.Reason == kvpb.Reason(number) {
				n++
			}
		}
		if n != 1 {
			t.Errorf("%s has %d rows in reasons.go, it needs one", name, n)
		}
	}
	for _, row := range rows {
		if row.Kind == 0 || row.Code == codes.OK || row.HTTP < 400 || row.Redis == "" || row.Retry == "" ||
			row.Meaning == "" || row.Remedy == "" {
			t.Errorf("the row of %s has an empty cell: %+v", row.Name(), row)
		}
	}
}

// gRPC clients and proxies repeat what is UNAVAILABLE without asking.
func TestUnknownOutcomesAreNotRepeatedByGenericClients(t *testing.T) {
	for _, row := range kvpb.Rows() {
		if row.Kind == kvpb.Kind_KIND_UNKNOWN && row.Code == codes.Unavailable {
			t.Errorf("%s is unknown and UNAVAILABLE at once", row.Name())
		}
		if row.Kind != kvpb.Kind_KIND_REFUSED && row.Retry == kvpb.RouterRetries {
			t.Errorf("%s is %s, yet the router retries it", row.Name(), row.Kind.Word())
		}
	}
}

// The detail survives the way through a gRPC status and through wrapping.
func TestDetailSurvivesStatusAndWrapping(t *testing.T) {
	sent := kvpb.Detail(kvpb.Reason_REASON_NO_QUORUM, "shard %d has no leader", 17)
	sent.Shard = 17
	err := kvpb.Error(sent)
	if got := kvpb.DetailOf(fmt.Errorf("get: %w", err)); got != sent {
		t.Fatalf("within the process: %v", got)
	}
	wire := status.FromProto(status.Convert(err).Proto()).Err()
	if got := kvpb.DetailOf(wire); !proto.Equal(got, sent) {
		t.Fatalf("over the wire: %v", got)
	}
	if status.Code(wire) != codes.Unavailable || err.Error() != "refused NO_QUORUM: shard 17 has no leader" {
		t.Fatalf("code %v, text %q", status.Code(wire), err)
	}
	for _, other := range []error{nil, errors.New("plain"), status.Error(codes.Unavailable, "plain")} {
		if got := kvpb.DetailOf(other); got != nil {
			t.Errorf("%v has the detail %v", other, got)
		}
	}
}

// A newer process may send a reason that this build lacks. The outcome is then unknown.
func TestUnknownReasonMeansUnknownOutcome(t *testing.T) {
	if row := kvpb.RowOf(999); row.Kind != kvpb.Kind_KIND_UNKNOWN {
		t.Fatalf("reason 999 is %v", row.Kind)
	}
}

func TestDocumentIsCurrent(t *testing.T) {
	want := render()
	if *update {
		if err := os.WriteFile(document, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(document)
	if err != nil || string(got) != want {
		t.Fatalf("docs/reference/errors.md differs from the table in proto/kvpb/reasons.go (%v): run go generate ./proto/kvpb", err)
	}
}

// retriedBy rewords values that cannot change, because they are released API.
func retriedBy(r kvpb.Row) string {
	if r.Reason == kvpb.Reason_REASON_BUSY || r.Reason == kvpb.Reason_REASON_SHUTTING_DOWN {
		return "from a store: the router; from the router: the client, after a pause"
	}
	switch r.Retry {
	case kvpb.RouterRetries, kvpb.ClientRetries, kvpb.InSession:
		return string(r.Retry)
	case kvpb.ReadsOnly:
		return "reads: the router; writes: not retried"
	default:
		return "not retried: change the request"
	}
}

func render() string {
	var b strings.Builder
	b.WriteString(`# Errors

<!-- Made from proto/kvpb/reasons.go by "go generate ./proto/kvpb". Do not edit. -->

Every error has one of three kinds, which are the same in gRPC (status details of type
` + "`kvpb.ErrorDetail`" + `), HTTP and the Redis protocol:

- **refused**: the request had no effect.
- **unknown**: the write may have taken effect. It is [retried](../guides/guarantees.md#retries) only in a session, where it takes effect once.
- **fault**: the store is [damaged](../internals/storage.md#damaged-table-files). A write may have taken effect.

A failed condition is a result (` + "`applied=false`" + `), not an error.

A gRPC status [without this detail](../guides/clients.md#grpc-from-other-languages) comes from a library or a proxy. Whatever its code, the
outcome of a write is then unknown.

| reason | kind | gRPC | HTTP | Redis | retried by |
|---|---|---|---|---|---|
`)
	rows := kvpb.Rows()
	slices.SortFunc(rows, func(a, b kvpb.Row) int { return int(a.Reason - b.Reason) })
	for _, r := range rows {
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s | `%s` | %d | `-%s` | %s |\n", r.Name(), strings.ToLower(r.Name()), r.Kind.Word(), r.Code, r.HTTP, r.Redis, retriedBy(r))
	}
	b.WriteString("\n## Causes and remedies\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "\n### `%s`\n\n%s\n\nAction: %s\n", r.Name(), r.Meaning, r.Remedy)
	}
	return b.String()
}
