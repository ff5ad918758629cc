package cli

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/admin"
)

const defaultEndpoint = "localhost:7400"

// env holds what all commands share: the settings for connecting to the cluster, and the output format.
type env struct {
	admin.Cluster

	output              string
	login, profileLogin login.Source
}

func (e *env) addFlags(flags *pflag.FlagSet) {
	flags.StringSliceVar(&e.Endpoints, "endpoints", nil,
		"routers or placement drivers, host:port (default $MIRUVOR_ENDPOINTS, else those of the profile, else "+defaultEndpoint+")")
	e.login.AddFlags(flags)
	flags.DurationVar(&e.Timeout, "timeout", 10*time.Second, "timeout of one request")
	flags.StringVarP(&e.output, "output", "o", outputTable, "output format: table, json or yaml")
	flags.StringVar(&e.TLS.CA, "tls-ca", "", "PEM `file` of the CAs that sign the certificates of servers")
	flags.StringVar(&e.TLS.Cert, "tls-cert", "", "PEM `file` of the client's certificate")
	flags.StringVar(&e.TLS.Key, "tls-key", "", "PEM `file` of its key")
}

// validate checks the global flags. It first fills in unset flags from environment variables and from the profile.
func (e *env) validate(warn func(string)) error {
	source := "--endpoints"
	if len(e.Endpoints) == 0 {
		source = "MIRUVOR_ENDPOINTS"
		e.Endpoints = strings.FieldsFunc(os.Getenv("MIRUVOR_ENDPOINTS"), func(r rune) bool { return r == ',' || r == ' ' })
	}
	if len(e.Endpoints) == 0 {
		source = "the profile's endpoint"
	}
	p, err := readProfile(warn)
	if err != nil {
		return fmt.Errorf("read the profile: %w", err)
	}
	e.complete(p, warn)
	ignore := func(err error) { warn("ignoring " + err.Error()) }
	if e.Endpoints, err = address.Usable(address.GRPC, source, e.Endpoints, ignore); err != nil {
		return err
	}
	if len(e.Endpoints) == 0 {
		e.Endpoints = []string{localEndpoint()}
	}
	if e.Timeout <= 0 {
		return fmt.Errorf("--timeout %v: choose a positive duration, such as 10s", e.Timeout)
	}
	switch e.output {
	case outputTable, outputJSON, outputYAML:
		return nil
	}
	return fmt.Errorf("--output %q: choose table, json or yaml", e.output)
}

// localEndpoint returns the default address of a router on this machine. It prefers the name "localhost", because the
// router's certificate might not be valid for an IP address. It uses 127.0.0.1 on a minimal system without
// /etc/hosts, which cannot resolve that name.
func localEndpoint() string {
	if _, err := os.Stat("/etc/hosts"); err != nil {
		return "127.0.0.1:7400"
	}
	return defaultEndpoint
}
