package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newClusterInstall(e *env) *cobra.Command {
	var o bundle.InstallOptions
	cmd := &cobra.Command{
		Use:   "install BUNDLE",
		Short: "Set this machine up from its bundle, and start its services",
		Long: `Install the configuration, certificates and profile of a bundle in /etc/miruvor, divide
this machine's memory among the daemons, and enable and start their systemd units.
It needs root. A BUNDLE of - is read from standard input.

It refuses the bundle of another machine, and a machine with another cluster's data.
It fails if a service that it starts does not stay up. A later bundle of the same
cluster keeps your edits or is refused, and restarts daemons only for a new address
or after cluster combine or separate.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := readBundle(cmd, args[0])
			if err != nil {
				return err
			}
			machine, err := bundle.ThisMachine(cmd.Context())
			if err != nil {
				return err
			}
			installed, err := machine.Install(cmd.Context(), b, o)
			if err != nil {
				return bundleError(err)
			}
			if b.Retired {
				return e.show(cmd, installed, func(out io.Writer) { fmt.Fprintf(out, "%s: all services are stopped and disabled\n", b.Host) })
			}
			if installed.Switched != "" && len(installed.Started) == 0 {
				warnf(cmd, "the daemons still run as before: stop the router, restart the store, and start the router unless it is combined")
			}
			if installed.BackupIsLocal {
				warnf(cmd, "%s is on this machine's own disk, so the backup would be lost with it: mount another file system there", b.Backup.Location)
			}
			if installed.BackupIsLeftOver {
				warnf(cmd, "this bundle has no backup, but an earlier one still runs here: if the backup has moved, run systemctl disable --now miruvor-backup")
			}
			return e.show(cmd, installed, func(out io.Writer) { showInstalled(out, installed, machine.Systemctl != nil) })
		},
	}
	cmd.Flags().StringVar(&o.Listen, "listen", "", "IP `address` to listen on, as behind NAT (default the bundle's host, or all addresses if that is a name)")
	cmd.Flags().BoolVar(&o.NoStart, "no-start", false, "write the files, but enable and start no service")
	return cmd
}

func readBundle(cmd *cobra.Command, path string) (*bundle.Bundle, error) {
	if path == "-" {
		b, err := bundle.Read(bulk.Interruptible(cmd.Context(), cmd.InOrStdin()))
		return b, exit.CauseOfStop(cmd.Context(), err)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return nil, exit.Misuse(fmt.Errorf("%s is a directory: give this machine's file HOST.bundle", path))
	}
	b, err := bundle.Read(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

func showInstalled(out io.Writer, v bundle.Installed, hasSystemd bool) {
	fmt.Fprintf(out, "%s: %s changed; the certificate expires on %s\n", v.Host, plural.Of(len(v.Written), "file"), v.Expires.Format(time.DateOnly))
	showList := func(label string, items []string) {
		if len(items) > 0 {
			fmt.Fprintf(out, "%s: %s\n", label, strings.Join(items, " "))
		}
	}
	showList("changed", viewEach(v.Written, filepath.Base))
	showList("settings copied from the other machines", v.Copied)
	showList("your edits are kept in", v.Edited)
	if v.Replaced != "" {
		fmt.Fprintf(out, "former files: %s\n", v.Replaced)
	}
	if m := v.Memory; m != nil {
		fmt.Fprintf(out, "memory: store %s, router %s", bytesText(uint64(m.Store)), bytesText(uint64(m.Router)))
		if m.Driver > 0 {
			fmt.Fprintf(out, ", placement driver %s", bytesText(uint64(m.Driver)))
		}
		fmt.Fprintln(out)
	}
	if v.Switched != "" {
		fmt.Fprintf(out, "router and store: %s\n", v.Switched)
	}
	if v.EtcdChanged {
		fmt.Fprintln(out, "The port for etcd's API changes when the router restarts.")
	}
	showList("started", v.Started)
	showList("disabled", v.Disabled)
	stopped := strings.Join(v.Stopped, " ")
	if !hasSystemd {
		fmt.Fprintf(out, "systemd does not run here. Have your supervisor run these as their unit files do: %s\n", stopped)
	} else if stopped != "" {
		fmt.Fprintf(out, "Some services do not run. To start them: systemctl enable --now %s\n", stopped)
	}
	if !v.DefaultProfile {
		fmt.Fprintf(out, "Your own profile is unchanged. For this cluster: export MIRUVOR_PROFILE=%s\n", bundle.ProfileFile)
	}
}
