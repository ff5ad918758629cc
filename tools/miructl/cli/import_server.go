package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// serverFlags say how to log in to the source of an import or the target of an export. The Miruvor cluster's
// credentials are never sent to that server.
type serverFlags struct {
	role               string // "source" or "target", which begins the name of each flag
	user, passwordFile string
	encrypt            bool
	tls                tlsconfig.Files
}

var serverFlagSuffixes = []string{"-user", "-password-file", "-tls", "-tls-ca", "-tls-cert", "-tls-key"}

func addServerFlags(cmd *cobra.Command, role string) *serverFlags {
	s, flags := &serverFlags{role: role}, cmd.Flags()
	usage := strings.NewReplacer("ROLE", role).Replace
	flags.StringVar(&s.user, role+"-user", "", usage("the `name` of a user of the ROLE"))
	flags.StringVar(&s.passwordFile, role+"-password-file", "", usage("`file` with the ROLE's password (default with --ROLE-user: prompt)"))
	flags.BoolVar(&s.encrypt, role+"-tls", false, usage("connect to the ROLE with TLS; the other --ROLE-tls flags imply it"))
	flags.StringVar(&s.tls.CA, role+"-tls-ca", "", usage("PEM `file` of the CAs that sign the ROLE's certificate (default: the system's)"))
	flags.StringVar(&s.tls.Cert, role+"-tls-cert", "", usage("PEM `file` of the client's certificate for the ROLE"))
	flags.StringVar(&s.tls.Key, role+"-tls-key", "", "PEM `file` of its key")
	cmd.MarkFlagsRequiredTogether(role+"-tls-cert", role+"-tls-key")
	return s
}

func (s *serverFlags) connection(e *env, cmd *cobra.Command, addrs []string) (c importer.Connection, err error) {
	c = importer.Connection{Addrs: addrs, User: s.user, Timeout: e.Timeout}
	if c.TLS, err = s.tls.ClientConfig(); err != nil {
		return c, fmt.Errorf("the --%s-tls flags: %w", s.role, err)
	}
	if c.TLS == nil && s.encrypt {
		c.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	switch {
	case s.passwordFile != "":
		c.Password, err = access.ReadSecretFile(s.passwordFile)
	case s.user != "":
		c.Password, err = promptOf(cmd).Ask(cmd.Context(), "Password of "+s.user+" at the "+s.role)
	}
	if errors.Is(err, login.ErrNoTerminal) {
		err = exit.Misuse(fmt.Errorf("%w: use --%s-password-file", err, s.role))
	}
	return c, err
}

func isServerAddress(addr string) bool {
	return address.Dial(addr) == nil && !strings.ContainsAny(addr, "@/") && !strings.HasPrefix(addr, ":")
}

// addressHint returns advice to append to the error message for a malformed address. That message must not quote the
// address, which may hold a password.
func addressHint(role string) string {
	return fmt.Sprintf("; credentials go in --%s-user and --%[1]s-password-file, and --%[1]s-tls encrypts", role)
}
