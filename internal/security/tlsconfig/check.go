package tlsconfig

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Severity says how serious a problem with a certificate is.
type Severity int

const (
	// Expiring means that peers accept the certificate, but not for long.
	Expiring Severity = iota + 1
	// Doubtful means that some peers may refuse the certificate. A peer will do so if it has the same TLS settings as
	// this process. Other peers may accept the certificate, so a daemon still starts.
	Doubtful
	// Unusable means that no peer accepts the certificate.
	Unusable
)

// Issue is a problem with the TLS files, and its remedy.
type Issue struct {
	Severity   Severity
	What, Todo string
}

func (i Issue) String() string { return i.What + ": " + i.Todo }

// Use tells Files.Check what a certificate is needed for. If Server is true, the certificate must permit server
// authentication. In any case, it must be valid for all Hosts.
type Use struct {
	Server bool
	Hosts  []string // the host names or IP addresses that peers connect to
}

// Report describes a certificate.
type Report struct {
	Cert *x509.Certificate
	Ancestry
	Issues []Issue // the most severe first
}

// Expires returns the earliest expiry in the certificate's chain.
func (r Report) Expires() time.Time {
	if r.endsWithAuthority() {
		return r.Authority.NotAfter
	}
	return r.Cert.NotAfter
}

// endsWithAuthority reports whether the CA expires no later than the certificate. Renewing the certificate with that
// CA would then gain no time.
func (r Report) endsWithAuthority() bool {
	return r.Authority != nil && !r.Authority.NotAfter.After(r.Cert.NotAfter)
}

// Worst returns the most severe issue, zero if there is none.
func (r Report) Worst() Issue {
	if len(r.Issues) == 0 {
		return Issue{}
	}
	return r.Issues[0]
}

// worseThan compares the report r on a new certificate with the report on the previous one. It considers only issues
// that make peers refuse a certificate. It returns an error if such an issue is:
//   - more severe than all previous issues, or
//   - new, and as severe as the worst previous issue.
//
// Two issues count as the same if they have the same remedy (Todo). Their descriptions may differ, because they can
// contain the current time.
func (r Report) worseThan(previous Report) error {
	known := map[string]int{}
	for _, i := range previous.Issues {
		known[i.Todo]++
	}
	worst := previous.Worst().Severity
	for _, i := range r.Issues {
		if known[i.Todo]--; i.Severity > Expiring && (i.Severity > worst || (i.Severity == worst && known[i.Todo] < 0)) {
			return errors.New(i.What)
		}
	}
	return nil
}

// Check reads the TLS files, and lists the problems that could make peers refuse the certificate. Only f.Cert is
// required: f.Key and f.CA may be empty.
func (f Files) Check(use Use, now time.Time) (Report, error) {
	if f.Cert == "" {
		return Report{}, errNoCertificate
	}
	c, err := f.load()
	if err != nil {
		return Report{}, err
	}
	return f.check(c, use, now), nil
}

func (f Files) check(c *contents, use Use, now time.Time) Report {
	const (
		renew   = "renew it (miructl cluster renew, or miructl certs issue)"
		rotate  = "rotate the authority (miructl cluster rotate-ca, or miructl certs init --rotate)"
		reissue = "issue one that has (miructl certs issue)"
	)
	cert := c.chain[0]
	r := Report{Cert: cert, Ancestry: c.ancestry}
	add := func(s Severity, todo, format string, args ...any) {
		r.Issues = append(r.Issues, Issue{s, "certificate " + f.Cert + " " + fmt.Sprintf(format, args...), todo})
	}
	authorityExpired := r.Authority != nil && now.After(r.Authority.NotAfter)
	switch {
	case now.After(cert.NotAfter):
		add(Unusable, renew, "expired on %s", date(cert.NotAfter))
	case now.Before(cert.NotBefore):
		add(Doubtful, "check the clocks of this machine and of the issuer", "is not valid before %s", date(cert.NotBefore))
	case c.roots != nil:
		switch err := c.verify(now); {
		// Verification can pass although a CA has expired. That happens if this process directly trusts an
		// intermediate CA that the expired CA has issued. Warn anyway, because clients may rely on the expired CA.
		case authorityExpired && err == nil:
			add(Expiring, rotate, "has an authority that expired on %s", date(r.Authority.NotAfter))
		case authorityExpired:
			add(Doubtful, rotate, "has an authority that expired on %s", date(r.Authority.NotAfter))
		case err != nil:
			add(Doubtful, "add its authority to that file, or issue it again", "is not trusted by %s (%v)", f.CA, err)
		}
	}
	if f.RequireRole && cert.Subject.CommonName != NodeName {
		add(Unusable, "issue a node certificate (miructl certs issue node)",
			"has the common name %q, and --tls-require-role accepts only %s", cert.Subject.CommonName, NodeName)
	}
	if (use.Server || cert.Subject.CommonName == NodeName) && !permits(cert, x509.ExtKeyUsageServerAuth) {
		add(Unusable, reissue, "does not have the extended key usage serverAuth")
	}
	if c.roots != nil && !permits(cert, x509.ExtKeyUsageClientAuth) {
		add(Doubtful, reissue, "does not have the extended key usage clientAuth")
	}
	for _, host := range use.Hosts {
		if cert.VerifyHostname(host) != nil {
			add(Doubtful, reissue, "does not have %s as a subject alternative name", host)
		}
	}
	if c.damaged {
		add(Doubtful, "copy the files again", "or its authority's file has a damaged PEM block or a byte order mark")
	}
	if expiresSoon(cert, now) && !r.endsWithAuthority() {
		add(Expiring, renew, "expires on %s", date(cert.NotAfter))
	}
	if r.Authority != nil && !authorityExpired && (expiresSoon(r.Authority, now) || (expiresSoon(cert, now) && r.endsWithAuthority())) {
		add(Expiring, rotate, "has an authority that expires on %s", date(r.Authority.NotAfter))
	}
	slices.SortStableFunc(r.Issues, func(a, b Issue) int { return int(b.Severity - a.Severity) })
	return r
}

// verify checks whether a peer that trusts the same CAs as this process would accept the certificate.
func (c *contents) verify(now time.Time) error {
	_, err := c.chain[0].Verify(x509.VerifyOptions{
		Roots: c.roots, Intermediates: poolOf(c.chain[1:]), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err
}

// expiresSoon reports whether to warn that a certificate is about to expire. The warning period is the last 30 days
// or the last quarter of the lifetime, whichever is shorter. Automatically renewed certificates thus cause no
// warning, because they are replaced while a third of their lifetime is left.
func expiresSoon(cert *x509.Certificate, now time.Time) bool {
	left := cert.NotAfter.Sub(now)
	return left >= 0 && left < min(30*24*time.Hour, cert.NotAfter.Sub(cert.NotBefore)/4)
}

func permits(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	unrestricted := len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0
	return unrestricted || slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
