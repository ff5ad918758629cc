package dial

import (
	"regexp"
	"strings"
)

// NeedsTLS is the hint for a server that closes a new connection without an answer.
const NeedsTLS = " (does the server require TLS? see --tls-ca, --tls-cert and --tls-key)"

// mismatches lists the errors that occur when the TLS settings of client and server do not match. Each entry has a
// hint for users of flags, and a hint for users of the Go client. The errors are matched by text, because gRPC passes
// on nothing else.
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

// Explain adds the likely cause to the message of a failed connection, and names the flags that fix it. If
// ExplainOptions has already added a hint, Explain replaces that hint.
func Explain(message string) string {
	if strings.Contains(message, "--tls-") { // explained already
		return message
	}
	for _, m := range mismatches {
		if m.symptom.MatchString(message) {
			return strings.ReplaceAll(message, m.options, "") + m.flags
		}
	}
	return message
}

// ExplainOptions is like Explain, but its hints name the options of the Go client instead of flags. It also reports
// whether TLS is the likely cause.
func ExplainOptions(message string) (explained string, likelyTLS bool) {
	for _, m := range mismatches {
		if m.symptom.MatchString(message) {
			return message + m.options, true
		}
	}
	return message, false
}
