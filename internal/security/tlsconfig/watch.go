package tlsconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// Open loads and checks a daemon's TLS files. The hosts are the names under which peers reach the daemon.
//
// The returned Files holds the loaded certificates. Configure all listeners and gRPC clients from it, so that they
// share those certificates.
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

// Watch periodically reloads and checks the TLS files, and logs each change, until ctx ends. It does nothing unless f
// was returned by Files.Open.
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
		// Report a failed reload only if the previous one failed too. A single failure is normal while the files are
		// being replaced.
		if err != nil && failed {
			what := fmt.Sprintf("the previous certificate files stay in use (%v)", err)
			report.Issues = append(report.Issues, Issue{Expiring, what, "correct the files before the next restart (miructl certs check)"})
		}
		r.report.Store(&report)
		if c != logged {
			log.Info("loaded certificates", "cert", f.Cert, "serial", report.Cert.SerialNumber.Text(16),
				"expires", date(report.Cert.NotAfter), "authorities", len(Certificates([]byte(c.ca))))
		}
		for _, issue := range report.Issues {
			// Log only new issues. Recognize a known issue by its severity and remedy (Todo), because its description
			// may contain the current time.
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

// Report returns the result of the latest check of the current certificate. It reads no file. The result is zero
// unless f came from Files.Open.
func (f Files) Report() Report {
	if f.shared == nil {
		return Report{}
	}
	return *f.shared.report.Load()
}

// Authorities reloads the TLS files, and returns the text of the CA file. If the files on disk are unusable, it
// returns the last good text together with an error. The caller should then not restart a component that reads the
// files directly, such as etcd.
func (f Files) Authorities() (string, error) {
	r, err := f.reloader()
	if err != nil {
		return "", err
	}
	err = r.reload()
	return r.current.Load().ca, err
}
