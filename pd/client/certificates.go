package client

import (
	"strings"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CertificateIssues returns the issues with the given TLS files, in the form in which a process reports them for
// cluster health.
func CertificateIssues(files tlsconfig.Files) (all []*pdpb.Finding) {
	for _, issue := range files.Report().Issues {
		all = append(all, &pdpb.Finding{What: strings.ToValidUTF8(issue.What, "?"), Todo: issue.Todo})
	}
	return all
}
