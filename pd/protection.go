package pd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const needsRoles = "run all processes with node certificates and --tls-require-role (docs/operations/enable-tls.md), " +
	"or the placement drivers with --insecure if a firewall guards their ports and those of the stores (docs/operations/security.md)"

// checkProtectable returns an error if clients could bypass user authentication. Without --tls-require-role, a client
// could pose as a router, and read the password hashes. So that flag is required, unless --insecure is set or the
// driver listens only on loopback.
func (s *Server) checkProtectable() error {
	if s.config.TLS.RequireRole || s.config.Insecure || isLoopback(s.listener.Addr()) {
		return nil
	}
	return errors.New("clients could bypass users by connecting to stores, placement drivers or etcd: " + needsRoles)
}

// ensureCluster returns the cluster, and creates it if etcd has none. With --admin-password-file, a new cluster also
// gets its first administrator.
func (s *Server) ensureCluster(ctx context.Context, metaTerm *meta.Term) (meta.Cluster, error) {
	path := s.config.AdminPasswordFile
	if path == "" {
		return metaTerm.EnsureCluster(ctx, s.config.settings(), nil)
	}
	created := false
	c, err := metaTerm.EnsureCluster(ctx, s.config.settings(), func() (*pdpb.AccessPolicy, error) {
		created = true
		password, err := firstPassword(path)
		if err != nil {
			return nil, fmt.Errorf("--admin-password-file: %w", err)
		}
		secret, err := access.HashPassword(password, cmp.Or(s.config.iterations, access.Iterations))
		admin := &pdpb.User{Name: access.FirstAdministrator, Roles: []string{access.RoleAdmin}, Passwords: []*pdpb.Secret{secret}}
		return &pdpb.AccessPolicy{Revision: 1, Enabled: true, Users: []*pdpb.User{admin}}, err
	})
	if created && err == nil {
		s.log.Info("created the first administrator", "user", access.FirstAdministrator, "password_file", path)
		s.audit.Record(access.Event{Listener: "admin", Action: "CreateCluster", Target: "add user " + access.FirstAdministrator, Outcome: access.Done})
	}
	return c, err
}

// firstPassword reads the first administrator's password from a file, or creates the file with a random password. The
// file is synced before etcd gets the password's hash, so no crash leaves a cluster with an unknown password.
func firstPassword(path string) (string, error) {
	password, err := access.ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		password = rand.Text()
		err = access.CreateSecretFile(path, password)
	}
	return password, err
}

func authenticationOf(policy *access.Policy) pdpb.Authentication {
	if !policy.Enabled() {
		return pdpb.Authentication_AUTHENTICATION_OFF
	}
	if _, err := policy.Resolve(access.Identity{}, time.Now()); err == nil {
		return pdpb.Authentication_AUTHENTICATION_OPTIONAL
	}
	return pdpb.Authentication_AUTHENTICATION_REQUIRED
}

// securityWarnings lists the ways in which the cluster is unprotected. The warnings appear in the log, in cluster
// health and in the metrics.
func (s *Server) securityWarnings(policy *access.Policy) (warnings []*pdpb.Finding) {
	if s.config.Insecure {
		return nil
	}
	warn := func(what, todo string) {
		warnings = append(warnings, &pdpb.Finding{What: what, Todo: todo + ", or accept this with miruvor-pd --insecure"})
	}
	if !policy.Enabled() {
		todo := "run miructl auth enable (docs/operations/security.md)"
		if s.checkProtectable() != nil {
			todo = "set up TLS with node certificates, then " + todo
		}
		warn("the cluster is open: every client may read, write and administer everything", todo)
		if len(policy.Record().Users) > 0 && s.checkProtectable() != nil {
			warn("routers on other hosts get no users without a node certificate, so passwords and tokens do not work there",
				"set up TLS with node certificates (docs/operations/enable-tls.md)")
		}
	} else if authenticationOf(policy) == pdpb.Authentication_AUTHENTICATION_OPTIONAL {
		warn("clients without credentials act as the user default", "run miructl user set default --anonymous=false")
	}
	if !s.config.TLS.Enabled() {
		warn("connections are not encrypted, and stores and etcd accept any client", "set up TLS (docs/operations/enable-tls.md)")
	} else if !s.config.TLS.RequireRole {
		warn("stores and etcd accept clients as processes of the cluster", "set --tls-require-role (docs/operations/certificates.md)")
	}
	return warnings
}
