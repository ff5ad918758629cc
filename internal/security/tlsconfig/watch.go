package tlsconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// Open checks the TLS files of a daemon that peers reach at the given hosts. All credentials that are made from the
// returned Files share one loaded copy of the files. The methods Watch and Report work on that copy.
func (f Files) Open(hosts ...string) (Files, error) {
	switch {
	case f.RequireRole && f.CA == "":
		return f, errors.New("tls: --tls-require-role needs --tls-ca, --tls-cert and --tls-key: see miructl certs --help")
	case !f.Enabled():
		return f, nil
	case f.Cert == "":
		return f, errNoCertificate
	}
	r, err := f.reloader()
	if err != nil {
		return f, err
	}
	r.use = Use{Server: true, Hosts: hosts}
	report := f.check(r.current.Load(), r.use, time.Now())
	if worst := report.Worst(); worst.Severity == Unusable {
		return f, fmt.Errorf("tls: %v", worst)
	}
	r.report.Store(&report)
	f.shared = r
	return f, nil
}

// Watch reloads and checks opened files, and logs each change, until ctx ends.
func (f Files) Watch(ctx context.Context, log *slog.Logger) {
	r := f.shared
	if r == nil {
		return
	}
	var (
		logged *contents
		known  []Issue
		failed bool
	)
	for tick := time.Tick(watchInterval); ; {
		err := r.reload()
		c := r.current.Load()
		report := f.check(c, r.use, time.Now())
		if err != nil && failed { // a single failure may be a replacement in progress
			what := fmt.Sprintf("the previous certificate files stay in use (%v)", err)
			report.Issues = append(report.Issues, Issue{Expiring, what, "correct the files before the next restart (miructl certs check)"})
		}
		r.report.Store(&report)
		if c != logged {
			log.Info("loaded certificates", "cert", f.Cert, "serial", report.Cert.SerialNumber.Text(16),
				"expires", date(report.Cert.NotAfter), "authorities", len(Certificates([]byte(c.ca))))
		}
		for _, issue := range report.Issues {
			// Compare issues by their remedy text, because the text of a cause may contain the current time.
			if !slices.ContainsFunc(known, func(k Issue) bool { return k.Severity == issue.Severity && k.Todo == issue.Todo }) {
				log.Warn("certificate issue", "what", issue.What, "todo", issue.Todo)
			}
		}
		logged, known, failed = c, report.Issues, err != nil
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// Report describes the certificate in use without reading a file. The result is zero unless f came from Open.
func (f Files) Report() Report {
	if f.shared == nil {
		return Report{}
	}
	return *f.shared.report.Load()
}

// Authorities returns the contents of the CA file that are in use, for a component that reads the files by itself. It
// also returns an error while the files on disk differ from the contents in use.
func (f Files) Authorities() (string, error) {
	r, err := f.reloader()
	if err != nil {
		return "", err
	}
	err = r.reload()
	return r.current.Load().ca, err
}
