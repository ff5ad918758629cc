package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const connectTimeout = 10 * time.Second

// connectFlags say how to reach an existing cluster. The commands run and clean share them, and no other command has
// them: the studies start their own clusters.
type connectFlags struct {
	target    string
	endpoints []string
	readyFile string
	namespace string
	tls       tlsconfig.Files
	login     login.Source

	set *pflag.FlagSet // only these flags
}

func (f *connectFlags) add(to *pflag.FlagSet) {
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	s.StringVar(&f.target, "target", "miruvor", "system under test: "+strings.Join(target.Names(), ", "))
	s.StringSliceVar(&f.endpoints, "endpoints", nil, "comma-separated server `addresses` (default those of --ready-file, else the target's port on localhost)")
	s.StringVar(&f.readyFile, "ready-file", "", "ready `file` of miructl playground: its routers and the process ids of its servers")
	s.StringVar(&f.namespace, "namespace", "", "`name` of the namespace to work in (default that of the user or token, else the root)")
	f.login.AddFlags(s)
	s.StringVar(&f.tls.CA, "tls-ca", "", "PEM `file` of the authority that signed the servers' certificates")
	s.StringVar(&f.tls.Cert, "tls-cert", "", "PEM `file` of this client's certificate")
	s.StringVar(&f.tls.Key, "tls-key", "", "PEM `file` of its key")
	to.AddFlagSet(s)
	f.set = s
}

// checkEndpoints rejects addresses that the client for --target can never use.
func (f *connectFlags) checkEndpoints(cmd *cobra.Command, _ []string) (err error) {
	f.endpoints, err = address.Usable(target.AddressForm(f.target), "--endpoints", f.endpoints, func(err error) {
		cmd.PrintErrln("miruload: ignoring", err)
	})
	return err
}

// findServers gives --endpoints its default, and returns the processes that --ready-file names.
func (f *connectFlags) findServers() ([]usage.Process, error) {
	if f.readyFile == "" {
		if len(f.endpoints) == 0 {
			f.endpoints = []string{target.DefaultEndpoint(f.target)}
		}
		return nil, nil
	}
	ready, err := cluster.ReadReady(f.readyFile)
	if err != nil {
		return nil, err
	}
	if len(f.endpoints) == 0 {
		f.endpoints = ready.Endpoints(f.target)
	}
	if len(f.endpoints) == 0 {
		return nil, fmt.Errorf("%s: no router there serves %s", f.readyFile, f.target)
	}
	return ready.Processes(), nil
}

// connect completes the options from the flags, and opens n connections. The caller must close those that it gets,
// also after an error.
func (f *connectFlags) connect(ctx context.Context, n int, o target.Options) (connections []target.KV, err error) {
	if o.Credentials, err = f.tls.Client(); err != nil {
		return nil, err
	}
	if o.TLS, err = f.tls.ClientConfig(); err != nil {
		return nil, err
	}
	user, err := login.Find(ctx, f.login, login.Source{}, login.Prompt{In: os.Stdin, Out: os.Stderr})
	if err != nil {
		return nil, err
	}
	o.Endpoints, o.Namespace, o.Login = f.endpoints, f.namespace, user.Credentials
	for range n {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		kv, err := target.Open(ctx, f.target, o)
		cancel()
		if err != nil {
			return connections, err
		}
		connections = append(connections, kv)
	}
	return connections, nil
}

// cleanCommand returns the command line that deletes the keys under a prefix, on the same cluster. No flag has a secret.
func (f *connectFlags) cleanCommand(prefix string) string {
	words := []string{"miruload", "clean"}
	f.set.VisitAll(func(flag *pflag.Flag) {
		value := flag.Value.String()
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}
		if flag.Changed {
			words = append(words, "--"+flag.Name, proc.Quote(value))
		}
	})
	if strings.HasPrefix(prefix, "-") {
		words = append(words, "--")
	}
	return strings.Join(append(words, proc.Quote(prefix)), " ")
}
