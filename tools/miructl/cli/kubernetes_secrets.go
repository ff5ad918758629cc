package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/kubesecrets"
)

type secretsRequest struct {
	accountDir, passwordSecret string
	certificate                kubesecrets.Certificate
	labels                     map[string]string
}

func newKubernetesSecrets(e *env) *cobra.Command {
	var r secretsRequest
	c := &cobra.Command{
		Use:   "kubernetes-secrets [HOST...]",
		Short: "Create the missing secrets of the Helm chart, from a pod",
		Long: `Create the missing secrets of the Helm chart, from a pod. The chart's job runs
this command. An existing password or authority is kept. The certificate covers
the given hosts, and is renewed if they change or half of its lifetime is over.
After a success it deletes the role binding that $MIRUVOR_ROLE_BINDING names, if any.`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, hosts []string) (err error) {
			if r.certificate.Template, err = authority.Node(hosts...); err != nil {
				return exit.Misuse(err)
			}
			if r.certificate.Days < 1 {
				return exit.Misuse(fmt.Errorf("--days %d: give at least 1", r.certificate.Days))
			}
			if r.passwordSecret == "" && r.certificate.Secret == "" {
				return exit.Misuse(errors.New("name a secret with --admin-secret or --certificate-secret"))
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), e.Timeout)
			defer cancel()
			done, err := r.ensure(ctx)
			if err != nil {
				return err
			}
			return e.showStatement(cmd, done...)
		},
	}
	f := c.Flags()
	f.StringVar(&r.passwordSecret, "admin-secret", "", "`name` of the secret with the administrator's password")
	f.StringVar(&r.certificate.Secret, "certificate-secret", "", "`name` of the secret with the certificate of the pods")
	f.StringVar(&r.certificate.AuthoritySecret, "authority-secret", "", "`name` of the secret with its authority")
	f.IntVar(&r.certificate.Days, "days", 730, "lifetime of a new certificate")
	f.StringToStringVar(&r.labels, "label", nil, "labels of new secrets, as NAME=VALUE")
	f.StringVar(&r.accountDir, "service-account-dir", "/var/run/secrets/kubernetes.io/serviceaccount", "`directory` with the pod's token")
	c.MarkFlagsRequiredTogether("certificate-secret", "authority-secret")
	return c
}

func (r secretsRequest) ensure(ctx context.Context) (done []string, err error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: run this command in a pod")
	}
	api, err := kubesecrets.Open(net.JoinHostPort(host, port), r.accountDir)
	if err != nil {
		return nil, err
	}
	secrets := kubesecrets.Secrets{API: api, Labels: r.labels}
	if r.certificate.Secret != "" {
		if done, err = secrets.EnsureCertificate(ctx, r.certificate, time.Now()); err != nil {
			return nil, err
		}
	}
	if r.passwordSecret != "" {
		more, err := secrets.EnsurePassword(ctx, r.passwordSecret)
		if err != nil {
			return nil, err
		}
		done = append(done, more...)
	}
	// Give up the permissions of this Kubernetes job by deleting its role binding. The Helm chart passes the
	// binding's name in an environment variable.
	if binding := os.Getenv("MIRUVOR_ROLE_BINDING"); binding != "" {
		return append(done, "deleted the role binding "+binding), api.DeleteRoleBinding(ctx, binding)
	}
	return done, nil
}
