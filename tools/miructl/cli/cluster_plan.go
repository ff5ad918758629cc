package cli

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/security/access"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/rollout"
)

const planChangeHelp = `

With --ssh, the command installs the bundles itself. Without, it says which to
install, and when to repeat it. If it is interrupted, run it again.`

// planChange holds the flags and helpers that are shared by the commands that change cluster.json.
type planChange struct {
	env       *env
	cmd       *cobra.Command
	dir       *bundle.Dir
	ssh       bool
	newBackup bool
}

func newPlanChange(e *env, cmd *cobra.Command) *planChange {
	c := &planChange{env: e, cmd: cmd, dir: addClusterDirFlag(cmd)}
	cmd.Flags().BoolVar(&c.ssh, "ssh", false, "install the bundles through ssh, as root or with sudo")
	return c
}

func (c *planChange) rollout() *rollout.Rollout {
	r := &rollout.Rollout{Dir: *c.dir, Connect: c.connect, Probe: bundle.Probe, Progress: c.cmd.ErrOrStderr(), NewBackup: c.newBackup}
	if c.ssh {
		r.Machines = rollout.Shell{Progress: r.Progress}
	}
	return r
}

// connect returns a client for the placement drivers, with the given endpoints, CA and password. Command-line flags
// can override the endpoints and the login. Environment variables and miructl's saved connection settings are
// ignored, because they may belong to another cluster.
func (c *planChange) connect(a bundle.Access) rollout.Cluster {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(a.CA))
	if c.cmd.Flags().Changed("endpoints") {
		a.Endpoints = c.env.Endpoints
	}
	return rollout.Drivers(func(ctx context.Context, call func(context.Context, *pdclient.Client) error) error {
		user, err := c.login(a.Password)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, c.env.Timeout)
		defer cancel()
		pd, err := pdclient.Find(ctx, a.Endpoints, pdclient.Options{
			Credentials: credentials.NewClientTLSFromCert(roots, ""), Dial: c.env.Dial, User: user.User, Secret: user.Secret,
		})
		if err != nil && !pdclient.Refused(err) {
			err = exit.Unreachable(fmt.Errorf("cannot reach the placement drivers: is a majority of them running? %w\n%s", err, admin.WithoutDrivers))
		}
		if err != nil {
			return err
		}
		defer pd.Close()
		return call(ctx, pd)
	})
}

// login returns the credentials from the flags. Without such flags, it returns the user "admin" with the given
// password.
func (c *planChange) login(password string) (access.Credentials, error) {
	if c.env.login != (login.Source{}) {
		return c.env.Credentials()
	}
	return access.Credentials{User: "admin", Secret: password}, nil
}

type bundlesView struct {
	Bundles []bundle.Written `json:"bundles"`
	Profile string           `json:"profile"`
	Backup  string           `json:"backup"`
	// Next names the administrator's next step, such as installing the bundles (nextInstall). It is "" if nothing is
	// left to do.
	Next      string `json:"next"`
	Statement string `json:"statement"`
}

const (
	nextInstall          = "install"
	nextInstallAndRepeat = "install-and-repeat"
	nextUpdateClients    = "update-clients"
)

// showBundles prints the result of a command that has written new bundles for the machines. It tells the user to
// install them, unless the command has already done so over SSH.
func (c *planChange) showBundles(o rollout.Outcome, statement string) error {
	if c.ssh {
		return c.show(o, "", "The bundles are installed.\n"+statement)
	}
	return c.show(o, nextInstall, "Install each bundle on its machine, as root: miructl cluster install BUNDLE\n"+statement)
}

// showOutcome prints the result of a command that changes the cluster's machines in stages. Between stages, the user
// may have to install new bundles on the machines. The output then says to do that and repeat the command.
func (c *planChange) showOutcome(o rollout.Outcome, done string) error {
	if o.AwaitsBundles == "" {
		return c.show(o, "", done)
	}
	return c.show(o, nextInstallAndRepeat, "The change is not finished: "+o.AwaitsBundles+".\n"+
		"Install each bundle on its machine, one after the other in this order, as root: miructl cluster install BUNDLE\nThen repeat this command.")
}

func (c *planChange) show(o rollout.Outcome, next, statement string) error {
	view := bundlesView{Bundles: append([]bundle.Written{}, o.Bundles...), Profile: c.dir.Profile(), Next: next, Statement: statement}
	if o.Backup != nil {
		view.Backup = o.Backup.Location
	}
	for _, d := range o.Unfinished {
		if next != nextInstallAndRepeat {
			warnf(c.cmd, "an earlier change is not finished: repeat %v", d)
		}
	}
	return c.env.show(c.cmd, view, view.show)
}

func (v bundlesView) show(out io.Writer) {
	rows := viewEach(v.Bundles, func(b bundle.Written) table.Row {
		if b.Retired {
			return table.Row{b.Host, "-", "none: it is retired", "-", b.File}
		}
		services := strings.ReplaceAll(strings.Join(b.Services, " "), "miruvor-", "")
		if b.Combined {
			services = strings.Replace(services, "kvnode", "kvnode+router", 1)
		}
		return table.Row{b.Host, b.Zone, services, b.Expires.Format(time.DateOnly), b.File}
	})
	if len(rows) > 0 {
		grid(out, table.Row{"HOST", "ZONE", "SERVICES", "EXPIRES", "BUNDLE"}, rows)
		fmt.Fprintln(out)
	}
	fmt.Fprintln(out, v.Statement)
}
