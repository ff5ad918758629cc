package cli

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// certs holds the flags that the commands for certificates share.
type certs struct {
	*env
	dir authority.Dir
}

func newCerts(e *env) *cobra.Command {
	c := &certs{env: e}
	cmd := group("certs", "Create and check TLS certificates; needs no cluster", c.newInit(), c.newIssue(), c.newCheck())
	cmd.PersistentFlags().StringVar((*string)(&c.dir), "dir", "certs", "`directory` of the authority and its certificates")
	return cmd
}

func (c *certs) newInit() *cobra.Command {
	var (
		days            int
		rotate, dropOld bool
	)
	cmd := &cobra.Command{
		Use: "init", Short: "Create or rotate the certificate authority: ca.pem and ca.key", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			validity, err := validityOf(days)
			var text string
			switch {
			case err != nil:
			case rotate:
				err = c.dir.Rotate(validity)
				text = "Added a new authority to %s; its key is %s.\nCopy ca.pem to all machines and clients. Then issue all certificates again.\n"
			case dropOld:
				err = c.dir.DropOld()
				text = "%s now holds only the authority of %s.\nCopy ca.pem to all machines and clients.\n"
			default:
				err = c.dir.Init(validity)
				text = "Created %s and %s. Keep the key secret: no daemon needs it.\nNext: miructl certs issue node HOST\n"
			}
			if err != nil {
				return err
			}
			view := map[string]string{"file": c.dir.CA(), "key": c.dir.Key()}
			return c.show(cmd, view, func(out io.Writer) { fmt.Fprintf(out, text, c.dir.CA(), c.dir.Key()) })
		},
	}
	cmd.Flags().IntVar(&days, "days", 3650, "`days` until the authority expires")
	cmd.Flags().BoolVar(&rotate, "rotate", false, "add a new authority that signs from now on; former ones stay trusted")
	cmd.Flags().BoolVar(&dropOld, "drop-old", false, "finish a rotation: stop trusting former authorities")
	cmd.MarkFlagsMutuallyExclusive("rotate", "drop-old")
	return cmd
}

func (c *certs) newIssue() *cobra.Command {
	var (
		days int
		name string
	)
	node := &cobra.Command{
		Use: "node HOST...", Short: "Issue or renew the certificate of a machine's store, router and placement driver",
		Long: "HOST is a DNS name or IP address that peers or clients connect to. Loopback is always included.",
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, hosts []string) error {
			template, err := authority.Node(hosts...)
			if err != nil {
				return exit.Misuse(err)
			}
			return c.issue(cmd, cmp.Or(name, "node"), template, days)
		},
	}
	client := &cobra.Command{
		Use: "client USER", Short: "Issue or renew the certificate of an application or administrator", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			template, err := authority.Client(args[0])
			if err != nil {
				return exit.Misuse(err)
			}
			return c.issue(cmd, cmp.Or(name, args[0]), template, days)
		},
	}
	cmd := group("issue", "Issue or renew a certificate", node, client)
	cmd.PersistentFlags().IntVar(&days, "days", certificateDays, "`days` until the certificate expires")
	cmd.PersistentFlags().StringVar(&name, "name", "", "write `NAME`.pem and NAME.key (default node, or the user)")
	return cmd
}

func (c *certs) issue(cmd *cobra.Command, name string, template *x509.Certificate, days int) error {
	validity, err := validityOf(days)
	if err != nil {
		return err
	}
	files, err := c.dir.Issue(name, template, validity)
	if err != nil {
		return err
	}
	view := checkCertificate(files, nil)
	return c.show(cmd, view, certificatesView{view}.show)
}

func validityOf(days int) (authority.Validity, error) {
	if days < 1 || days > 36500 {
		return authority.Validity{}, exit.Misuse(fmt.Errorf("--days %d: give 1 to 36500", days))
	}
	return authority.Days(days), nil
}
