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

	"github.com/cenkalti/backoff/v5"
	"github.com/minio/minio-go/v7"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// ErrUnreachable says that the S3 server did not respond.
var ErrUnreachable = errors.New("cannot reach S3")

// firstAttempts is the maximum number of attempts per request, as long as no request to the server has ever
// succeeded. It is low because such early failures usually mean a wrong endpoint.
const firstAttempts = 3

// retry runs a request, and repeats it after temporary failures. If it gives up, it returns the last error with
// advice for the user.
//
// The S3 library's own retries are not enough, because they end after a few seconds. A short outage would then abort
// a backup that has run for hours.
func (p *Prefix) retry(ctx context.Context, verb, name string, request func() error) error {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 100*time.Millisecond, 5*time.Second
	var firstFailure time.Time
	for attempt := 1; ; attempt++ {
		err := request()
		if p.followRegion(err) {
			err = request()
		}
		if err == nil {
			p.answered.Store(true)
			return nil
		}
		if attempt == 1 {
			firstFailure = time.Now()
		}
		exhausted := time.Since(firstFailure) > p.patience || (attempt >= firstAttempts && !p.answered.Load())
		if ctx.Err() == nil && (exhausted || !temporary(err)) {
			return fmt.Errorf("%s %s/%s: %w", verb, p, name, p.explain(err))
		}
		select {
		case <-time.After(pauses.NextBackOff()):
		case <-ctx.Done():
			return fmt.Errorf("%s %s/%s: %w", verb, p, name, ctx.Err())
		}
	}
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

func temporary(err error) bool {
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if !answered {
		return !errors.As(err, new(*tls.CertificateVerificationError)) && !errors.Is(err, http.ErrSchemeMismatch)
	}
	switch answer.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented:
		return false
	}
	return answer.StatusCode >= http.StatusInternalServerError || answer.Code == "RequestTimeout"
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
	switch answer.Code {
	case "NoSuchKey":
		return fs.ErrNotExist
	case "NoSuchBucket":
		return fmt.Errorf("%s has no bucket %s: create it, or check its name and --s3-endpoint", p.endpoint, p.bucket)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken":
		return fmt.Errorf("%s refuses the credentials (%s): check the access key, its secret and the session token", p.endpoint, answer.Code)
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

// roleClient returns the HTTP client that fetches an IAM role's credentials from the cloud's metadata service. If
// there is no such service, the request hangs instead of failing. The timeout is therefore short.
func roleClient() *http.Client { return &http.Client{Timeout: 5 * time.Second} }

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
