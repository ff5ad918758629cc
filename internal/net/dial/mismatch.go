package dial

import (
	"regexp"
	"strings"
)

// NeedsTLS is a hint for the user. It is appended to the error message if a server closes a new connection without
// answering.
const NeedsTLS = " (does the server require TLS? see --tls-ca, --tls-cert and --tls-key)"

// mismatches lists the errors that occur when the TLS settings of client and server do not match. Each entry has two
// versions of a hint: one names command-line flags, and one names options of the Go client. The errors are matched by
// their text, because gRPC does not preserve their types.
var mismatches = []struct {
	symptom        *regexp.Regexp
	flags, options string
}{
	{
		regexp.MustCompile(`does not look like a TLS handshake|handshake failed: EOF`),
		" (does the server run without TLS? then leave out the --tls-* flags)",
		" (does the server run without TLS? then leave Options.Credentials nil)",
	},
	{
		regexp.MustCompile(`tls: certificate required`),
		" (the server requires a client certificate: see --tls-cert and --tls-key)",
		" (the server requires a client certificate: see Options.Credentials and TLSFiles)",
	},
	{
		regexp.MustCompile(`tls: (bad certificate|expired certificate|unknown certificate authority)`),
		" (the server refuses --tls-cert: see its authority, dates and role with miructl certs check)",
		" (the server refuses the certificate of Options.Credentials: see its authority and dates with miructl certs check)",
	},
	{
		regexp.MustCompile(`x509: certificate signed by unknown authority`),
		" (name the server's certificate authority with --tls-ca)",
		" (name the server's certificate authority in Options.Credentials: see TLSFiles)",
	},
	{
		regexp.MustCompile(`server preface.*(EOF|connection reset)|write: (broken pipe|connection reset)`),
		NeedsTLS,
		" (does the server require TLS? see Options.Credentials and TLSFiles)",
	},
}

// Explain appends a hint to a connection error that looks like a mismatch of TLS settings. The hint names the
// command-line flags to check. It replaces any earlier hint about options of the Go client.
func Explain(message string) string {
	if strings.Contains(message, "--tls-") { // the message already has a hint about the TLS flags
		return message
	}
	for _, m := range mismatches {
		if m.symptom.MatchString(message) {
			return strings.ReplaceAll(message, m.options, "") + m.flags
		}
	}
	return message
}

// ExplainOptions checks whether a connection error looks like a mismatch of TLS settings. If so, it appends a hint to
// the message and returns true. The hint names options of the Go client. For a hint that names command-line flags,
// use Explain.
func ExplainOptions(message string) (explained string, likelyTLS bool) {
	for _, m := range mismatches {
		if m.symptom.MatchString(message) {
			return message + m.options, true
		}
	}
	return message, false
}
