package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/internal/address"
	"github.com/miruvor/miruvor/internal/tlsconfig"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/internal/login"
)

const defaultEndpoint = "localhost:7400"

// env holds the endpoints and output options that all commands share.
type env struct {
	endpoints []string
	timeout   time.Duration
	output    string
	tls       tlsconfig.Files

	login, profileLogin login.Source
	// credentials reads or prompts once, when a command first needs the cluster.
	credentials func() (access.Credentials, error)
	// found is set once the placement drivers are discovered.
	found bool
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

// askPD calls fn with a client of the placement drivers.
func (e *env) askPD(ctx context.Context, fn func(context.Context, *pdclient.Client) error) error {
	if _, err := e.credentials(); err != nil { // a prompt must not use up the timeout
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	pd, err := e.findPD(ctx)
	if err != nil {
		return err
	}
	defer pd.Close()
	return fn(ctx, pd)
}

// findTimeout bounds the first contact with the cluster. It is short, because often
// no server runs at all, and grows with --timeout for slow links.
func (e *env) findTimeout() time.Duration { return max(3*time.Second, e.timeout/3) }

// findPD opens a client of the placement drivers.
func (e *env) findPD(ctx context.Context) (*pdclient.Client, error) {
	user, err := e.credentials()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, e.findTimeout())
	defer cancel()
	credentials, err := e.tls.Client()
	if err != nil {
		return nil, err
	}
	pd, err := pdclient.Find(ctx, e.endpoints, pdclient.Options{Credentials: credentials, User: user.User, Secret: user.Secret})
	if err != nil {
		return nil, e.explain(err)
	}
	e.found = true
	return pd, nil
}

// explain adds a remedy to a connection error.
func (e *env) explain(err error) error {
	if pdclient.Refused(err) || errors.Is(err, context.Canceled) {
		return err
	}
	if pdclient.Answered(err) {
		return unreachable{fmt.Errorf("the placement drivers have no leader: is a majority of them running? %w", err)}
	}
	if e.found {
		return unreachable{fmt.Errorf("no placement driver answers; the rest of the cluster keeps serving: is miruvor-pd running? %w", err)}
	}
	return unreachable{fmt.Errorf("cannot reach the cluster at %s: is it running (miructl playground starts one), and is --endpoints right? %w",
		strings.Join(e.endpoints, ", "), err)}
}
