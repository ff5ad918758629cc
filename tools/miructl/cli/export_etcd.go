package cli

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/etcdmove"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newExportEtcd(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd --snapshot-file FILE --namespace NAME",
		Short: "Write the etcd of a namespace as a file for etcdutl snapshot restore",
		Long: `Write the etcd of a namespace as a file for "etcdutl snapshot restore". Keys keep their
revisions, versions and leases. History and users are not copied. The file's revision is
far above the namespace's and is compacted, so watchers list again.

Stop the writers first. The file is a consistent snapshot. "miructl import compare"
checks the result.

Exit code 7: the file was written, but lacks writes that came meanwhile.`,
		Args: cobra.NoArgs,
	}
	r := &etcdmove.Export{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	addNamespaceFlag(cmd, &r.Namespace, "copy the etcd in the namespace with this `name`")
	cmd.Flags().StringVar(&r.Path, "snapshot-file", "", "write this new `file`")
	shortfalls := addShortfallFlag(cmd, "the file lacks later writes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if r.Namespace == "" || r.Path == "" || r.Path == "-" {
			return exit.Misuse(errors.New("give --namespace NAME, and a new file as --snapshot-file FILE"))
		}
		r.Shortfalls = *shortfalls
		moved, err := r.Run(cmd.Context())
		if err != nil {
			return err
		}
		if err := e.show(cmd, moved, func(out io.Writer) { showMoved(out, moved, "an etcd that is restored from "+r.Path+" serves them") }); err != nil {
			return err
		}
		return moved.Check()
	}
	return cmd
}
