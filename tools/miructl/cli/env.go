package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/login"
)

const defaultEndpoint = "localhost:7400"

// env holds the endpoints and output options that all commands share.
type env struct {
	endpoints []string
	timeout   time.Duration
	output    string
	tls       tlsconfig.Files
	dial      dial.Func

	login, profileLogin login.Source
	// credentials reads or prompts once, when a command first needs the cluster. Only a token file is read each time.
	credentials func() (access.Credentials, error)
	// selection is the keyspace of the kv commands. Nil means full keys.
	selection *plainkeys.Selection
	// found is set once the placement drivers are discovered.
	found bool
	// drivers are their addresses. A command that polls asks them if its only endpoint has gone.
	drivers atomic.Pointer[[]string]
	// cluster is the ID of the first cluster that answered. The command refuses servers of any other, such as
	// a placement driver that has started again with an empty directory.
	cluster atomic.Uint64
	// warnings, if not nil, is told of the outages that a client of the routers outlasts.
	warnings io.Writer
}

func (e *env) addFlags(flags *pflag.FlagSet) {
	flags.StringSliceVar(&e.endpoints, "endpoints", nil,
		"routers or placement drivers, host:port (default $MIRUVOR_ENDPOINTS, else those of the profile, else "+defaultEndpoint+")")
	e.login.AddFlags(flags)
	flags.DurationVar(&e.timeout, "timeout", 10*time.Second, "timeout of one request")
	flags.StringVarP(&e.output, "output", "o", outputTable, "output format: table, json or yaml")
	flags.StringVar(&e.tls.CA, "tls-ca", "", "PEM `file` of the CAs that sign the certificates of servers")
	flags.StringVar(&e.tls.Cert, "tls-cert", "", "PEM `file` of the client's certificate")
	flags.StringVar(&e.tls.Key, "tls-key", "", "PEM `file` of its key")
}

// validate completes and checks the flags.
func (e *env) validate(warn func(string)) error {
	source := "--endpoints"
	if len(e.endpoints) == 0 {
		source = "MIRUVOR_ENDPOINTS"
		e.endpoints = strings.FieldsFunc(os.Getenv("MIRUVOR_ENDPOINTS"), func(r rune) bool { return r == ',' || r == ' ' })
	}
	if len(e.endpoints) == 0 {
		source = "the profile's endpoint"
	}
	p, err := readProfile(warn)
	if err != nil {
		return fmt.Errorf("read the profile: %w", err)
	}
	e.complete(p, warn)
	ignore := func(err error) { warn("ignoring " + err.Error()) }
	if e.endpoints, err = address.Usable(address.GRPC, source, e.endpoints, ignore); err != nil {
		return err
	}
	if len(e.endpoints) == 0 {
		e.endpoints = []string{localEndpoint()}
	}
	if e.timeout <= 0 {
		return fmt.Errorf("--timeout %v: choose a positive duration, such as 10s", e.timeout)
	}
	switch e.output {
	case outputTable, outputJSON, outputYAML:
		return nil
	}
	return fmt.Errorf("--output %q: choose table, json or yaml", e.output)
}

// localEndpoint is defaultEndpoint, or its address on a minimal system that does not know
// localhost. The name comes first because a certificate may lack the address.
func localEndpoint() string {
	if _, err := os.Stat("/etc/hosts"); err != nil {
		return "127.0.0.1:7400"
	}
	return defaultEndpoint
}
