package importer

import (
	"fmt"
	"io"
	"os"

	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// CopyOptions are the options that an import and an export share.
type CopyOptions struct {
	// DryRun reads and checks everything, and writes nothing.
	DryRun bool
	// AcceptOmissions lets the copy go ahead without the keys that the target cannot hold. If this field is false and
	// there are such keys, nothing is written.
	AcceptOmissions bool
	// OmissionsFile, unless it is empty, names a new file that lists everything that the copy leaves out.
	OmissionsFile string
	// Merge and Overwrite each allow copying into a target that is not empty. If a copied key already exists there,
	// Merge keeps the target's value, and Overwrite replaces it.
	Merge, Overwrite bool
	// Confirmed says that the user has already agreed to overwrite keys, so the command does not ask.
	Confirmed bool
}

// Confirm asks the user for confirmation if the options allow keys to be overwritten.
func (o CopyOptions) Confirm(terminal admin.Terminal) error {
	if !o.Overwrite || o.Confirmed || o.DryRun {
		return nil
	}
	return terminal.Confirm("overwrite existing keys")
}

// ResumeText tells the user how to continue a copy that has stopped after some writes.
func (o CopyOptions) ResumeText(cause error) string {
	if o.Overwrite {
		return bulk.ResumeText(cause, "--overwrite")
	}
	return bulk.ResumeText(cause, "--merge")
}

// WithOmissionsFile gives the callback a writer on which to list the items that cannot be copied. The list goes to a
// new file at o.OmissionsFile, or is discarded if that path is empty. If the callback fails, the file is removed.
func (o CopyOptions) WithOmissionsFile(read func(list io.Writer) error) error {
	if o.OmissionsFile == "" {
		return read(io.Discard)
	}
	file, err := os.OpenFile(o.OmissionsFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--omissions-file must name a new file: %w", err)
	}
	err = read(file)
	file.Close()
	if err != nil {
		_ = os.Remove(o.OmissionsFile)
	}
	return err
}
