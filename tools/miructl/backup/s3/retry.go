package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	awsretry "github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/cenkalti/backoff/v5"
	"github.com/minio/minio-go/v7"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// ErrUnreachable says that the S3 server did not respond.
var ErrUnreachable = errors.New("cannot reach S3")

// retry runs a request, and repeats it after temporary failures, for as long as the [patience] lasts. If it gives up, it
// returns the last error with advice for the user.
//
// The S3 library's own retries are not enough, because they end after a few seconds. A short outage would then abort
// a backup that has run for hours.
func (p *Prefix) retry(ctx context.Context, verb, name string, request func() error) error {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 100*time.Millisecond, 5*time.Second
	var failed failures
	for {
		err := request()
		if p.followRegion(err) {
			err = request()
		}
		if err == nil {
			p.patience.succeeded()
			return nil
		}
		if ctx.Err() == nil {
			if err := p.judge(ctx, &failed, err); err != nil {
				return fmt.Errorf("%s %s/%s: %w", verb, p, name, err)
			}
		}
		select {
		case <-time.After(pauses.NextBackOff()):
		case <-ctx.Done():
			return fmt.Errorf("%s %s/%s: %w", verb, p, name, ctx.Err())
		}
	}
}

// judge returns nil if a failed request is to be repeated, and otherwise the error for the user.
func (p *Prefix) judge(ctx context.Context, failed *failures, err error) error {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	switch {
	case refusesKeys(answer.Code):
		failed.keysRefused++
		if (p.fixedKeys || !p.patience.answered.Load()) && failed.keysRefused >= firstAttempts {
			return p.explain(err)
		}
		p.options.Creds.Expire()
	case throttles(answer.Code):
		p.patience.answered.Store(true)
	case !temporary(err):
		p.patience.outage.Store(nil) // An answer such as NoSuchKey ends an outage too.
		return p.explain(err)
	}
	return p.patience.endure(ctx, failed, p.explain(err))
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
// server has rejected the credentials, or if the response is not in S3's error format. Such messages may quote the
// request's headers, and so reveal credentials.
func (p *Prefix) explain(err error) error {
	if failed, ok := errors.AsType[credentialsError](err); ok {
		return failed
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
	// Detect a response that is not an S3 error. The S3 library then sets Code to the HTTP status, such as "400 Bad
	// Request".
	if answer.Code == "" || strings.Contains(answer.Code, " ") {
		return fmt.Errorf("%s answers with HTTP status %d: is it an S3 server, and is the scheme of --s3-endpoint right?", p.endpoint, answer.StatusCode)
	}
	return fmt.Errorf("%s answers %.64s: %.200s", p.endpoint, answer.Code, answer.Message)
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
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s has no TLS: write http:// in --s3-endpoint", p.endpoint.Host)
	}
	return fmt.Errorf("%w at %s (%w): is it running, and is --s3-endpoint right?", ErrUnreachable, dialled, err)
}

// newTransport returns a transport that fails a request if no byte is transferred for 3*timeout. A request's total
// duration is not limited, because a transfer over a slow link may take long.
func newTransport(trust *tls.Config, timeout time.Duration) *http.Transport {
	dialer := net.Dialer{Timeout: timeout}
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: trust, TLSHandshakeTimeout: timeout, DisableCompression: true,
		MaxIdleConnsPerHost: backup.ReadsAtOnce,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return watchedConn{conn, 3 * timeout}, nil
		},
	}
}

// watchedConn is a connection with an idle timeout, whose length is in the field "silence". Each write also extends
// the read deadline, so that the wait for the response does not time out during a long upload.
type watchedConn struct {
	net.Conn
	silence time.Duration
}

func (c watchedConn) Read(b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.silence)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c watchedConn) Write(b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.silence)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
