package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// TokenSource supplies a token that can change while a client runs. The client asks for a token in [Open], and again
// whenever a router refuses the current token. If the new token differs, calls, scans and watches continue with it. A
// client never calls its source concurrently, and at most ten times a second.
type TokenSource interface {
	// Token must return when ctx ends. White space around the token is ignored.
	Token(ctx context.Context) (string, error)
}

// TokenFile is a [TokenSource] that reads the file at this path.
type TokenFile string

// Token reads the file.
func (f TokenFile) Token(context.Context) (string, error) {
	text, err := os.ReadFile(string(f))
	return string(text), err
}

// TokenFunc is a [TokenSource] that calls a function.
type TokenFunc func(ctx context.Context) (string, error)

// Token calls the function.
func (f TokenFunc) Token(ctx context.Context) (string, error) { return f(ctx) }

// tokenReadPause is the minimum time between two reads of a TokenSource. It protects the source from a client whose
// calls are all refused.
const tokenReadPause = 100 * time.Millisecond

// tokens holds the token of Options.TokenSource that new gRPC calls send. Without a source that token is empty and
// never replaced.
//
// Each attempt of a call notes the current token before it starts, and sends either that token or a later one. A
// refused attempt is repeated only if the noted token has been replaced. A stream sends its token only when it opens,
// so the stream is ended when that token is replaced.
type tokens struct {
	source  TokenSource
	timeout time.Duration // the time limit for one read of the source
	current atomic.Pointer[token]

	reads    singleflight.Group
	nextRead time.Time // the earliest start of the next read; only the running read uses it
}

// token is one authentication token that a TokenSource has returned.
type token struct {
	text   string
	inUse  context.Context // ends when this token is replaced
	retire context.CancelFunc
}

func newToken(text string) *token {
	inUse, retire := context.WithCancel(context.Background())
	return &token{text: text, inUse: inUse, retire: retire}
}

// openTokens reads the first token.
func openTokens(ctx context.Context, o Options) (*tokens, error) {
	t := &tokens{source: o.TokenSource, timeout: o.Timeout}
	t.current.Store(newToken(""))
	if t.source == nil {
		return t, nil
	}
	if err := t.read(ctx); err != nil {
		return nil, failure(err, kvpb.Reason_REASON_UNAUTHENTICATED, "cannot get a token: %v", err)
	}
	return t, nil
}

// replaceRefused reads the source again if a router has refused the token that an attempt sent. It then records in
// the attempt's error that a retry would send another token, or why no new token is available.
func (t *tokens) replaceRefused(ctx context.Context, failed *Error, sent *token, deadline time.Time) {
	if t.source == nil || failed.Reason != kvpb.Reason_REASON_UNAUTHENTICATED {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if err := t.awaitRead(ctx, sent); err != nil {
		failed.Message += fmt.Sprintf("; cannot get a token: %v", err)
		return
	}
	failed.tokenReplaced = t.current.Load() != sent
}

// awaitRead waits until the TokenSource has been read again. Concurrent callers share one read, so the read continues
// even if one caller's context ends.
func (t *tokens) awaitRead(ctx context.Context, sent *token) error {
	if t.current.Load() != sent {
		return nil
	}
	read := t.reads.DoChan("", func() (any, error) {
		if t.current.Load() != sent {
			return nil, nil
		}
		return nil, t.read(context.Background())
	})
	select {
	case result := <-read:
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *tokens) read(ctx context.Context) error {
	time.Sleep(time.Until(t.nextRead)) // limits the rate of reads
	t.nextRead = time.Now().Add(tokenReadPause)
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	text, err := t.source.Token(ctx)
	if err != nil {
		return err
	}
	text = strings.TrimSpace(text)
	if text == "" || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return errors.New("the file or function must give one line of ASCII text")
	}
	if old := t.current.Load(); text != old.text {
		t.current.Store(newToken(text))
		old.retire()
	}
	return nil
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (t *tokens) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": dial.Header("", "", t.current.Load().text)}, nil
}

// RequireTransportSecurity is false, because a service mesh or a tunnel may do the encrypting.
func (*tokens) RequireTransportSecurity() bool { return false }

// bind returns the context of a stream, which ends with ctx or when the token is replaced.
func (t *token) bind(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(t.inUse, cancel)
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// explainEnd returns a clearer error for a stream that ended because its token was replaced (see bind). gRPC reports
// only a cancellation.
func (t *token) explainEnd(err error) error {
	if err != nil && t.inUse.Err() != nil {
		return errors.New("the token was replaced")
	}
	return err
}

// tokenWire is the gRPC stream of calls, together with the authentication token with which the stream was opened.
type tokenWire struct {
	kvpb.KV_StreamClient

	token *token
}

// Recv implements callstream.Wire.
func (w tokenWire) Recv() (*kvpb.Responses, error) {
	responses, err := w.KV_StreamClient.Recv()
	return responses, w.token.explainEnd(err)
}
