package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

func TestAStoppedImportOffersToResumeOnlyIfThatHelps(t *testing.T) {
	refusal := func(reason kvpb.Reason) error {
		return &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: reason, Message: "no"}
	}
	denied, down := refusal(kvpb.Reason_REASON_PERMISSION_DENIED), refusal(kvpb.Reason_REASON_NO_QUORUM)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		written int64
		cause   error
		want    string
	}{
		{0, denied, "nothing was imported: refused PERMISSION_DENIED: no"},
		{1, denied, "\nRemove the cause, and then resume with --merge."},
		{1, down, "\nResume with --merge."},
		{2, causeOfStop(ended, errors.New("context canceled")), "stopped after 2 keys: interrupted\nResume with --merge."},
	} {
		r := &importRun{view: importView{Written: c.written}}
		if err := r.explainStop(c.cause, 0); !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestACommandThatHadAnEffectNeverExitsWithNoEffect(t *testing.T) {
	for _, c := range []struct {
		cause         error
		before, after int
	}{
		{refusal{errInterrupted}, codeRefused, codeIncomplete},
		{misuse{errInterrupted}, codeUsage, codeIncomplete},
		{uncertain{errInterrupted}, codeUnknown, codeUnknown},
	} {
		before, after := codeOf(t.Context(), afterEffect(c.cause, false)), codeOf(t.Context(), afterEffect(c.cause, true))
		if before != c.before || after != c.after {
			t.Errorf("%T exits with %d, and after an effect with %d", c.cause, before, after)
		}
	}
}
