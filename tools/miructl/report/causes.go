package report

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pdclient "github.com/miruvor/miruvor/pd/client"
)

// cause is an error with a constant text. Such a text cannot contain users' data or secrets, and so is safe to
// include in the report.
type cause string

func (c cause) Error() string { return string(c) }

const (
	errArchiveFull   cause = "the archive has reached its maximum size"
	errTooLarge      cause = "it is too large"
	errMalformed     cause = "the answer is not that of a Miruvor process"
	errOldRelease    cause = "its release does not serve this"
	errLocalOnly     cause = "profiles are served there only to the same machine: run the report on it, or start the process with --remote-profiles"
	errNoMetricsAddr cause = "its address is unknown: give it with --metrics-addrs"
	errNoCertificate cause = "that needs a node certificate as --tls-cert and --tls-key"
	errNoEndpoint    cause = "no endpoint has answered"
	errOtherCluster  cause = "it belongs to another cluster"
	errTimeout       cause = "no answer in time: it is frozen, overloaded or behind a firewall"
	errProfiling     cause = "another CPU profile is being taken"
	errStopped       cause = "the report was interrupted, or has reached its time limit"
	errUnexpected    cause = "an unexpected error, whose text was shown only on the terminal"
)

var causesByCode = map[codes.Code]cause{
	codes.Canceled:          errStopped,
	codes.DeadlineExceeded:  errTimeout,
	codes.Unimplemented:     errOldRelease,
	codes.OutOfRange:        errTooLarge,
	codes.NotFound:          "the router does not know this process",
	codes.ResourceExhausted: "it is busy",
	codes.Unauthenticated:   "the credentials are missing or wrong",
	codes.PermissionDenied:  "permission denied: a full report needs TLS, and the role admin or a node certificate",
}

const (
	errNoneReached  cause = "the router reaches no placement driver"
	errNeverReached cause = "it has not reached a placement driver since it started"
)

// causesByText maps a substring of an error's text to an explanation for the report. The first match wins. These
// errors are recognized by their text because gRPC does not preserve their types, or an older router gives them none.
var causesByText = []struct {
	text string
	is   cause
}{
	{"certificate has expired", "its certificate has expired, or is not valid yet"},
	{"expired certificate", "the caller's certificate has expired"},
	{"unknown authority", "its certificate is from a CA that the caller does not trust"},
	{"x509:", "its certificate is not valid for this address or purpose"},
	{"remote error: tls:", "it does not accept the caller's certificate"},
	{"tls:", "the TLS handshake failed: does it use TLS?"},
	{"server preface", "it closed the connection: does it need TLS, or a node certificate?"},
	{"reaches no placement driver", errNoneReached},
	{"placement driver yet", errNeverReached},
	{"connection refused", "connection refused: it does not run, or listens on another address"},
	{"connection reset", "it closed the connection"},
	{"broken pipe", "it closed the connection"},
	{"no such host", "its name does not resolve"},
	{"no route to host", "its machine is unreachable"},
	{"network is unreachable", "its machine is unreachable"},
	{"profiling already in use", errProfiling},
	{"deadline exceeded", errTimeout},
	{"i/o timeout", errTimeout},
}

// causeOf returns a fixed explanation of an error for the report, or "" for nil. It never copies an arbitrary error's
// text, which could contain secrets or users' data.
func causeOf(err error) string {
	var known cause
	switch {
	case err == nil:
		return ""
	case errors.As(err, &known):
		return string(known)
	case errors.Is(err, context.Canceled):
		return string(errStopped)
	case pdclient.Answered(err) && !pdclient.Refused(err):
		return "the placement drivers have no leader"
	case pdclient.NoneReached.Holds(err):
		return string(errNoneReached)
	case pdclient.NeverReached.Holds(err):
		return string(errNeverReached)
	}
	for _, c := range causesByText {
		if strings.Contains(err.Error(), c.text) {
			return string(c.is)
		}
	}
	if known, ok := causesByCode[status.Code(err)]; ok {
		return string(known)
	}
	return string(errUnexpected)
}

// explain describes an error in words that are safe to share in the diagnostic report. An unrecognized error could
// contain secrets, so it gets a generic description. The real error then appears only in miructl's progress output,
// which is not part of the report.
func (c *collector) explain(subject string, err error) string {
	why := causeOf(err)
	if why == string(errUnexpected) {
		c.progress("%s: %.500v", subject, err)
	}
	return why
}
