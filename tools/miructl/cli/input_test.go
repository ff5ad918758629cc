package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestASignalEndsTheWaitForInput(t *testing.T) {
	silent, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	in, stop := interruptible(ctx, silent)
	defer stop()
	cancel()
	if _, err := io.ReadAll(in); !errors.Is(err, context.Canceled) {
		t.Errorf("read: %v", err)
	}
}

func TestUnknownWritesDecideTheExitCodeOfALoad(t *testing.T) {
	for unknown, want := range []int{codeRefused, codeUnknown} {
		err := explainStop(5, &bulk.Stopped{Line: 6, Unknown: unknown, Err: client.ErrRefused})
		if got := codeOf(t.Context(), err); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
}

func TestAProfileSavedOnWindowsIsAccepted(t *testing.T) {
	const crlf = "endpoints:\r\n  - localhost:1\r\ntls_ca: ca.pem\r\n"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00"
	for _, text := range []string{crlf, "\ufeff" + crlf, "\ufeff# comment\r\n" + crlf, utf16} {
		p, err := parseProfile("profile.yaml", []byte(text))
		if err != nil || p.TLSCA != "ca.pem" || !slices.Equal(p.Endpoints, []string{"localhost:1"}) {
			t.Errorf("%q: %+v, %v", text, p, err)
		}
	}
}
