package s3

import (
	"context"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/time/rate"
)

const (
	// assumedLife is that of keys without an expiration, so that a long backup picks up rotated ones. They stay in use if
	// the renewal fails.
	assumedLife = 5 * time.Minute
	// renewalPause is the longest time between the attempts of a renewal that fails.
	renewalPause = time.Minute
	// fetchTimeout bounds one attempt. A credential_process may ask the user.
	fetchTimeout = time.Minute
)

// credentialsError is a failure to get credentials, whose text has the cause and the remedy. The S3 library asks for
// them in the middle of a request, so another error would look like a failure to reach S3.
type credentialsError struct{ error }

// renewer is a [credentials.Provider] that fetches new keys after four fifths of their life. While that fails, it
// returns the old keys until they expire. The S3 library calls it under a lock.
type renewer struct {
	fetch    func(context.Context) (credentials.Value, error)
	warn     func(format string, args ...any)
	warnings rate.Sometimes

	keys credentials.Value
	due  time.Time
}

func newRenewer(fetch func(context.Context) (credentials.Value, error), warn func(string, ...any)) *renewer {
	return &renewer{fetch: fetch, warn: warn, warnings: rate.Sometimes{Interval: renewalPause}}
}

// IsExpired reports whether a renewal is due.
func (r *renewer) IsExpired() bool { return !time.Now().Before(r.due) }

// Retrieve is part of the interface, and the library no longer calls it.
func (r *renewer) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(&credentials.CredContext{})
}

// RetrieveWithCredContext renews the keys.
func (r *renewer) RetrieveWithCredContext(request *credentials.CredContext) (credentials.Value, error) {
	ctx := request.Context
	if ctx == nil {
		ctx = context.Background()
	}
	fetching, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	fresh, err := r.fetch(fetching)
	if err == nil {
		r.keys = fresh
		r.keys.SignerType = credentials.SignatureV4
		r.due = time.Now().Add(r.remaining() / 5 * 4)
		return r.keys, nil
	}
	if r.keys.AccessKeyID == "" || r.remaining() <= 0 || ctx.Err() != nil {
		return credentials.Value{}, credentialsError{err}
	}
	r.warnings.Do(func() { r.warn("the former keys stay in use: %v", err) })
	r.due = time.Now().Add(min(renewalPause, r.remaining()/2))
	return r.keys, nil
}

// remaining returns how long the keys will last.
func (r *renewer) remaining() time.Duration {
	if r.keys.Expiration.IsZero() {
		return assumedLife
	}
	return time.Until(r.keys.Expiration)
}
