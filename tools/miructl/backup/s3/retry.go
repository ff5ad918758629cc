package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"time"

	awsretry "github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/cenkalti/backoff/v7"
	"github.com/minio/minio-go/v7"
)

// ErrUnreachable says that the S3 server did not respond, or that something else responded in its place.
var ErrUnreachable = errors.New("cannot reach S3")

// retry runs a request, and repeats it after temporary failures, for as long as the [patience] lasts. If it gives up, it
// returns the last error with advice for the user. Each attempt takes a ticket in the lane, unless that is nil.
//
// The S3 library's own retries are not enough, because they end after a few seconds. A short outage would then abort
// a backup that has run for hours.
func (p *Prefix) retry(ctx context.Context, in *lane, verb, name string, request func(context.Context) error) error {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 100*time.Millisecond, 5*time.Second
	var failed failures
	var cause error
	for {
		err := p.attempt(ctx, in, &failed, request)
		if err == nil {
			p.keysWorked.Store(true)
			p.patience.outage.Store(nil)
			return nil
		}
		if ctx.Err() == nil {
			cause = p.explain(err)
			if err := p.judge(ctx, &failed, err, cause); err != nil {
				return fmt.Errorf("%s %s/%s: %w", verb, p, name, err)
			}
		}
		select {
		case <-time.After(pauses.NextBackOff()):
		case <-ctx.Done():
			if cause != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return fmt.Errorf("%s %s/%s: %w: %w", verb, p, name, ctx.Err(), cause)
			}
			return fmt.Errorf("%s %s/%s: %w", verb, p, name, ctx.Err())
		}
	}
}

// attempt waits for a ticket before the request is signed, because a signature expires.
func (p *Prefix) attempt(ctx context.Context, in *lane, failed *failures, request func(context.Context) error) error {
	if in != nil {
		queued := time.Now()
		ticket, err := in.enter(ctx)
		if err != nil {
			return err
		}
		defer ticket.leave()
		ctx = context.WithValue(ctx, ticketKey{}, ticket)
		failed.since = failed.since.Add(time.Since(queued))
	}
	failed.sent = time.Now()
	err := request(ctx)
	if p.followRegion(err) {
		err = request(ctx)
	}
	return err
}

// judge returns nil if a failed request is to be repeated, and otherwise the error for the user. The cause explains err.
func (p *Prefix) judge(ctx context.Context, failed *failures, err, cause error) error {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	switch {
	case refusesKeys(answer.Code):
		failed.keysRefused++
		if (p.fixedKeys || !p.keysWorked.Load()) && failed.keysRefused >= firstAttempts {
			return cause
		}
		p.options.Creds.Expire()
	case !throttles(answer.Code) && !temporary(err):
		p.patience.outage.Store(nil) // An answer such as NoSuchKey ends an outage too.
		return cause
	}
	return p.patience.endure(ctx, failed, cause)
}

// followRegion switches to the region that the server's error names, and reports whether it did. The library can
// start with the wrong region: without the permission s3:GetBucketLocation it cannot ask the server, and assumes
// us-east-1.
func (p *Prefix) followRegion(err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	if !isWrongRegion(answer) || answer.Region == "" || !p.regionUnknown.Swap(false) {
		return false
	}
	return p.useRegion(answer.Region) == nil
}

func isWrongRegion(answer minio.ErrorResponse) bool {
	return slices.Contains([]string{"AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect", "IllegalLocationConstraintException"}, answer.Code)
}

// refusesKeys reports whether newer credentials may help. Some servers call keys invalid once they have expired.
func refusesKeys(code string) bool {
	return slices.Contains([]string{"ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId"}, code)
}

func throttles(code string) bool {
	_, listed := awsretry.DefaultThrottleErrorCodes[code]
	return listed || code == "SlowDownRead" || code == "SlowDownWrite"
}

// statusClientClosed is nginx's answer if a connection has broken.
const statusClientClosed = 499

// temporary reports whether another error may pass. With refusesKeys and throttles, it covers all that Amazon's SDK or
// the S3 library would retry.
func temporary(err error) bool {
	if foreign, found := errors.AsType[foreignAnswer](err); found {
		return foreign.status != http.StatusRequestEntityTooLarge
	}
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if !answered {
		return !errors.As(err, new(*tls.CertificateVerificationError)) && !errors.Is(err, http.ErrSchemeMismatch)
	}
	switch answer.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, statusClientClosed:
		return true
	case http.StatusNotImplemented:
		return false
	}
	_, listed := awsretry.DefaultRetryableErrorCodes[answer.Code]
	return listed || answer.StatusCode >= http.StatusInternalServerError || slices.Contains([]string{
		"InternalError", "RequestError",
		"OperationAborted", "ConditionalRequestConflict", // The server still works on an earlier attempt.
		"RequestTimeTooSkewed", "RequestExpired", // The request was delayed.
		"IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch", // It was damaged on its way.
	}, answer.Code)
}

// explain rewrites the error of a request so that it names cause and remedy. It omits the server's message if the
// server has rejected the credentials. Such a message may quote the request's headers, and so reveal credentials.
func (p *Prefix) explain(err error) error {
	if failed, ok := errors.AsType[credentialsError](err); ok {
		return failed
	}
	if foreign, ok := errors.AsType[foreignAnswer](err); ok {
		return p.explainForeign(foreign.status)
	}
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if !answered {
		return p.explainConnection(err)
	}
	if isWrongRegion(answer) {
		return fmt.Errorf("%s refuses the request (%s): set --s3-region to the bucket's region %.64s", p.endpoint, answer.Code, answer.Region)
	}
	if refusesKeys(answer.Code) || answer.Code == "SignatureDoesNotMatch" {
		return fmt.Errorf("%s refuses the credentials (%s): check the access key, its secret and the session token", p.endpoint, answer.Code)
	}
	switch answer.Code {
	case "NoSuchKey":
		return fs.ErrNotExist
	case "NoSuchBucket":
		return fmt.Errorf("%s has no bucket %s: create it, or check its name and --s3-endpoint", p.endpoint, p.bucket)
	case "AccessDenied":
		return fmt.Errorf("%s denies access: check the credentials, and that they may list the bucket and get, put and delete objects under the prefix", p.endpoint)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("the clocks of this machine and of %s differ too much: run NTP", p.endpoint)
	}
	return fmt.Errorf("%s answers %.64s: %.200s", p.endpoint, answer.Code, answer.Message)
}

func (p *Prefix) explainForeign(status int) error {
	advice := "is it an S3 server, and are --s3-endpoint and --s3-addressing right?"
	switch {
	case status == http.StatusRequestEntityTooLarge:
		return fmt.Errorf("a proxy at %s refuses so large a file (HTTP status %d): raise its limit, such as nginx's client_max_body_size", p.endpoint, status)
	case isTimeoutStatus(status):
		advice = "if S3 is slow, raise the timeouts of the proxy before it"
	case p.patience.answered.Load():
		advice = "has a proxy lost its route to S3?"
	}
	return fmt.Errorf("%w at %s: the answer with HTTP status %d is not from S3: %s", ErrUnreachable, p.endpoint, status, advice)
}

// explainConnection explains a failure to reach the server. It names the host that was dialled, which at Amazon
// contains the bucket and the region.
func (p *Prefix) explainConnection(err error) error {
	dialled := p.endpoint
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // drops the long URL from the message
		if u, invalid := url.Parse(failed.URL); invalid == nil {
			dialled = &url.URL{Scheme: u.Scheme, Host: u.Host}
		}
	}
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of %s is not trusted (%w): give its CA as --s3-ca, and use a name that it lists", dialled, err)
	case errors.As(err, new(timeoutError)) && p.patience.answered.Load():
		return fmt.Errorf("%s: %w: if the bucket or the path to it is slow, raise --timeout", dialled, err)
	case errors.As(err, new(timeoutError)):
		return fmt.Errorf("%s: %w: check --s3-endpoint, or raise --timeout", dialled, err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s has no TLS: write http:// in --s3-endpoint", p.endpoint.Host)
	}
	return fmt.Errorf("%w at %s (%w): is it running, and is --s3-endpoint right?", ErrUnreachable, dialled, err)
}
