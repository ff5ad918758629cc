package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/spf13/pflag"
)

func (o *instance) tlsFlags(f *pflag.FlagSet) {
	f.StringVar(&o.common.TLS.Cert, "tls-cert", "", "PEM `file` of this process's certificate; all three files are reloaded when they change")
	f.StringVar(&o.common.TLS.Key, "tls-key", "", "PEM `file` of its key")
	f.StringVar(&o.common.TLS.CA, "tls-ca", "", "PEM `file` of the CAs that sign the certificates of peers and clients")
	f.BoolVar(&o.common.TLS.RequireRole, "tls-require-role", false,
		"accept only node certificates (common name miruvor-node) as stores, routers and placement drivers")
	f.StringVar(&o.tlsClientAuth, "tls-client-auth", "require", "`mode` for the certificates of applications and miructl: require or optional")
}

// checkTLS checks the TLS flags without reading the files that they name.
func (o *instance) checkTLS() error {
	switch files := o.common.TLS; {
	case o.tlsClientAuth != "require" && o.tlsClientAuth != "optional":
		return fmt.Errorf("--tls-client-auth is %q: choose require or optional", o.tlsClientAuth)
	case files.RequireRole && files.CA == "":
		return errors.New("--tls-require-role needs --tls-ca, --tls-cert and --tls-key: see miructl certs --help")
	case files.Enabled() && (files.Cert == "" || files.Key == ""):
		return errors.New("a server needs a certificate: set both --tls-cert and --tls-key, or for plain text neither these nor --tls-ca")
	}
	return nil
}

// openTLS checks the certificate files, and reloads them whenever they change, until ctx ends.
func (o *instance) openTLS(ctx context.Context) (err error) {
	o.common.TLS.ClientCertOptional = o.tlsClientAuth == "optional"
	if o.common.TLS, err = o.common.TLS.Open(advertisedHosts(o.flags)...); err != nil {
		return err
	}
	go o.common.TLS.Watch(ctx, o.common.Log)
	return nil
}

// advertisedHosts returns the host that peers connect to, if the flags name one.
func advertisedHosts(flags *pflag.FlagSet) []string {
	advertised, _ := flags.GetString("advertise-addr")
	listening, _ := flags.GetString("addr")
	host, _, _ := net.SplitHostPort(cmp.Or(advertised, listening, "127.0.0.1:0"))
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return nil
	}
	return []string{host}
}
