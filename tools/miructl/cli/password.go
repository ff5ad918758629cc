package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// newPassword holds the flags that say where a new password comes from.
type newPassword struct {
	file     string
	generate bool
}

func (n *newPassword) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&n.file, "new-password-file", "", "`file` with the new password, - for standard input (default: prompt)")
	cmd.Flags().BoolVar(&n.generate, "generate-password", false, "generate a random password and print it")
	cmd.MarkFlagsMutuallyExclusive("new-password-file", "generate-password")
}

// hash reads or generates the new password and returns its hash. The cluster never gets the password itself. A
// generated password is put into view.Secret, so that the command's output shows it.
func (n *newPassword) hash(cmd *cobra.Command, view *changedView) (*pdpb.Secret, error) {
	password, err := n.read(cmd)
	if err != nil {
		return nil, err
	}
	if n.generate {
		view.Secret = password
	}
	return access.HashPassword(password, access.Iterations)
}

func (n *newPassword) read(cmd *cobra.Command) (password string, err error) {
	switch {
	case n.generate:
		password = rand.Text()
	case n.file == "-":
		password, err = access.ReadSecret(bulk.Interruptible(cmd.Context(), cmd.InOrStdin()), "standard input")
	case n.file != "":
		password, err = access.ReadSecretFile(n.file)
	default:
		password, err = askTwice(cmd)
	}
	if err != nil {
		return "", err
	}
	if password != strings.TrimSpace(password) {
		warnf(cmd, "the new password begins or ends with a space, which counts as part of it")
	}
	return password, nil
}

func askTwice(cmd *cobra.Command) (string, error) {
	password, err := promptOf(cmd).Ask(cmd.Context(), "New password")
	if errors.Is(err, login.ErrNoTerminal) {
		return "", exit.Misuse(fmt.Errorf("%w: use --new-password-file or --generate-password", err))
	}
	if err != nil {
		return "", err
	}
	again, err := promptOf(cmd).Ask(cmd.Context(), "Repeat it")
	if err == nil && again != password {
		err = exit.Misuse(errors.New("the passwords differ; nothing was changed"))
	}
	return password, err
}

func promptOf(cmd *cobra.Command) login.Prompt {
	return login.Prompt{In: cmd.InOrStdin(), Out: cmd.ErrOrStderr()}
}
