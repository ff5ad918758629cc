package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func (c *certs) newCheck() *cobra.Command {
	var hosts []string
	cmd := &cobra.Command{
		Use: "check [FILE...]", Short: "Check that peers will accept certificates",
		Long: `Checks the given certificates, else the one of --tls-cert, else all in --dir. The authority is
--tls-ca, else ca.pem or ca.crt in --dir or beside the certificate. NAME.key is checked if it exists.
Exits with 6 if a certificate is unusable or expires soon.`,
		RunE: func(cmd *cobra.Command, paths []string) error {
			all, err := c.filesToCheck(cmd, paths)
			if err != nil {
				return err
			}
			var view certificatesView
			for _, files := range all {
				view = append(view, checkCertificate(files, hosts))
			}
			if err := c.show(cmd, view, view.show); err != nil {
				return err
			}
			if slices.ContainsFunc(view, func(v certificateView) bool { return len(v.Issues) > 0 }) {
				return exit.Silent(exit.Negative(errors.New("action required")))
			}
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "`hosts` that each certificate must be able to serve")
	return cmd
}

// filesToCheck finds the certificates to check, each with its key and CA. It ignores the TLS files in miructl's saved
// connection settings, because they may belong to another cluster.
func (c *certs) filesToCheck(cmd *cobra.Command, paths []string) (all []tlsconfig.Files, err error) {
	given := func(name string) string {
		if flag := cmd.Flag(name); flag.Changed {
			return flag.Value.String()
		}
		return ""
	}
	if len(paths) == 0 {
		if cert := given("tls-cert"); cert != "" {
			paths = []string{cert}
		} else if paths, err = certificatesIn(string(c.dir)); err != nil {
			return nil, exit.Misuse(err)
		}
	}
	for _, path := range paths {
		dir := cmp.Or(given("dir"), filepath.Dir(path))
		ca := filepath.Join(dir, "ca.pem")
		all = append(all, tlsconfig.Files{
			Cert: path,
			Key:  cmp.Or(given("tls-key"), ifExists(strings.TrimSuffix(path, filepath.Ext(path))+".key")),
			CA:   cmp.Or(given("tls-ca"), ifExists(ca), ifExists(filepath.Join(dir, "ca.crt")), ca),
		})
	}
	return all, nil
}

func certificatesIn(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("%w: name the certificates, or their directory with --dir", err)
	}
	for _, entry := range entries {
		if ext := filepath.Ext(entry.Name()); (ext == ".pem" || ext == ".crt") && entry.Name() != "ca"+ext {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s holds no certificate of a node or client: create one with miructl certs issue", dir)
	}
	return paths, nil
}

func ifExists(path string) string {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path
}

type certificateView struct {
	File    string   `json:"file"`
	Key     string   `json:"key"`
	Role    string   `json:"role"`
	Name    string   `json:"name"`
	Hosts   []string `json:"hosts"`
	Expires string   `json:"expires"`
	Issues  []string `json:"issues"`
}

func checkCertificate(files tlsconfig.Files, hosts []string) certificateView {
	v := certificateView{File: files.Cert, Key: files.Key, Hosts: []string{}, Issues: []string{}}
	report, err := files.Check(tlsconfig.Use{Server: len(hosts) > 0, Hosts: hosts}, time.Now())
	if err != nil {
		v.Issues = append(v.Issues, err.Error())
		return v
	}
	v.Role, v.Name, v.Expires = "client", report.Cert.Subject.CommonName, report.Expires().UTC().Format(time.RFC3339)
	if v.Name == tlsconfig.NodeName {
		v.Role = "node"
	}
	v.Hosts = append(v.Hosts, report.Cert.DNSNames...)
	for _, ip := range report.Cert.IPAddresses {
		v.Hosts = append(v.Hosts, ip.String())
	}
	for _, issue := range report.Issues {
		v.Issues = append(v.Issues, issue.String())
	}
	return v
}

type certificatesView []certificateView

func (all certificatesView) show(out io.Writer) {
	var rows []table.Row
	for _, v := range all {
		day, _, _ := strings.Cut(v.Expires, "T")
		rows = append(rows, table.Row{v.File, v.Key, v.Role, v.Name, day, strings.Join(v.Hosts, " ")})
	}
	grid(out, table.Row{"FILE", "KEY", "ROLE", "NAME", "EXPIRES", "HOSTS"}, rows)
	for _, v := range all {
		for _, issue := range v.Issues {
			fmt.Fprintln(out, issue)
		}
	}
}
