package checklist

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func checkCertificates(f Facts) Result {
	var first int64
	for _, p := range f.processes {
		name, expires, authority := p.Report.GetName(), p.Report.GetCertificateExpiresMs(), p.Report.GetAuthorities().GetExpiresMs()
		switch {
		case p.CertificateIssue != "":
			return fail("%s: %s", name, p.CertificateIssue).do("%s", p.CertificateTodo)
		case expires == 0:
			return fail("%s has no certificate", name).do("set up TLS (docs/operations/enable-tls.md)")
		case authority != 0 && authority < expires:
			return fail("the certificate of the %s stops working on %s, when its CA expires, and not on %s", name, day(authority), day(expires)).
				do("issue certificates that end before their CA, or use a CA that lasts longer (docs/operations/certificates.md)")
		}
		if r := checkTrust(f, p.Report); !r.OK() {
			return r
		}
		first = min(cmp.Or(first, expires), expires)
	}
	return f.ifAllReported(pass("the first expires on %s, and no CA before that", day(first)))
}

// checkTrust fails unless all processes trust the CA that issued the given process's certificate. Missing trust could
// otherwise go unnoticed until the next restart, because open connections keep working.
//
// A failure is marked as Pending, because the processes reload their CA files at different times.
func checkTrust(f Facts, of *pdpb.ProcessReport) Result {
	chain := of.GetAuthorities().GetChain()
	refusing := f.namesWhere(func(p *pdpb.ProcessStatus) bool {
		trusted := p.Report.GetAuthorities().GetTrusted()
		return len(trusted) > 0 && !slices.ContainsFunc(chain, func(id uint64) bool { return slices.Contains(trusted, id) })
	})
	if len(chain) == 0 || len(refusing) == 0 {
		return pass("")
	}
	return fail("the CA of the %s is not trusted by: %s", of.Name, some(refusing)).
		do("add that CA to their --tls-ca before anything restarts (docs/operations/certificates.md)").pendingIf(true)
}

func day(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
