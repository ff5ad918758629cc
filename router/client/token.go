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

// TokenSource supplies an authentication token that can change while a client runs. The client asks for a token in
// [Open], and again whenever a router refuses the current token. If the new token differs, calls, scans and watches
// continue with it. A client makes one call to its source at a time, and at most ten calls a second.
type TokenSource interface {
	// Token returns the current authentication token. It must give up when ctx ends. White space around the token is
	// ignored.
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

// tokenReadPause is the minimum time between two reads of a TokenSource. The client asks for a new token whenever a
// router refuses the current one. Without the pause, a bad token would make the client flood the source.
const tokenReadPause = 100 * time.Millisecond

// tokens holds the current authentication token from Options.TokenSource. If that option is not set, the token is
// empty and never changes.
//
// When a router refuses the token, the client asks the source again. If it gets a different token, it retries the
// refused call. It also reopens its gRPC streams, because a stream sends its token only when it opens.
type tokens struct {
	source  TokenSource
	timeout time.Duration // the time limit for getting one token from the TokenSource
	current atomic.Pointer[token]

	reads singleflight.Group
	// nextRead is the earliest time at which the TokenSource may be asked again. It needs no lock, because only one
	// goroutine at a time asks the TokenSource.
	nextRead time.Time
}

type token struct {
	text   string
	inUse  context.Context // ends when this token is replaced
	retire context.CancelFunc
}

func newToken(text string) *token {
	inUse, retire := context.WithCancel(context.Background())
	return &token{text: text, inUse: inUse, retire: retire}
}

// openTokens gets the first token from Options.TokenSource, if that option is set.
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

// replaceRefused asks the TokenSource for a new token if the error "failed" says that a router has refused the token
// "sent". If the new token differs, the error is marked as worth a retry. If the TokenSource fails, its error is
// appended to failed.Message.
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

// awaitRead waits for the TokenSource to supply a replacement for "sent", a token that a router has refused. It
// returns at once if that token has already been replaced. Concurrent callers share one read of the source. The read
// continues even if a caller's context ends.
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
	time.Sleep(time.Until(t.nextRead)) // limits how often the TokenSource is asked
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

// GetRequestMetadata returns the header with the current authentication token, which gRPC adds to each call. It
// implements credentials.PerRPCCredentials.
func (t *tokens) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": dial.Header("", "", t.current.Load().text)}, nil
}

// RequireTransportSecurity is false, because a service mesh or a tunnel may do the encrypting.
func (*tokens) RequireTransportSecurity() bool { return false }

// bind returns a child of ctx that is canceled when this token is replaced. Streams run under such a context, so that
// no stream keeps using an old token.
func (t *token) bind(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(t.inUse, cancel)
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// When the token t is replaced, the client cancels the streams that were opened with it. explainEnd takes the error of
// such a stream, and replaces gRPC's bare "canceled" with the real cause.
func (t *token) explainEnd(err error) error {
	if err != nil && t.inUse.Err() != nil {
		return errors.New("the token was replaced")
	}
	return err
}

// tokenWire wraps a gRPC stream to a router. It remembers which token was used to open the stream.
type tokenWire struct {
	kvpb.KV_StreamClient

	token *token
}

// Recv receives the next message. If the stream has ended because its authentication token was replaced, the error
// says so.
func (w tokenWire) Recv() (*kvpb.Responses, error) {
	responses, err := w.KV_StreamClient.Recv()
	return responses, w.token.explainEnd(err)
}
