package importer

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"time"
)

// Source is a database that keys are copied from.
type Source interface {
	// Read copies the keys with the given prefix into a Dataset. It also records there what cannot be copied.
	Read(ctx context.Context, prefix string, to *Dataset) error
	// Changed reports whether the source has changed since Read began, other than by expiry. It fails if it cannot tell.
	Changed(ctx context.Context) (bool, error)
	Close()
}

// Connection says how to reach a running server.
type Connection struct {
	Addrs          []string
	User, Password string
	TLS            *tls.Config   // nil for no encryption
	Timeout        time.Duration // the timeout of one request

	network string // "unix" if Addrs has a socket's path; the default is TCP
}

// ErrUnreachable means that the Redis or etcd server did not answer. It is returned wrapped in another error.
var ErrUnreachable = errors.New("no answer: is it running, and are its address and the --source-tls flags right?")

// Hide removes the password from an error. An error can contain the password because a Redis server quotes the
// arguments of an unknown command.
func (c Connection) Hide(err error) error {
	if err == nil || c.Password == "" {
		return err
	}
	if before, _, found := strings.Cut(err.Error(), ", with args beginning with"); found {
		return errors.New(before)
	}
	return err
}
