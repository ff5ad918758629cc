package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const maxAnswerBytes = 4096

func confirm(cmd *cobra.Command, words string) error {
	return confirmRisk(cmd, "This cannot be undone.", words)
}

// confirmRisk prints a consequence, and returns an error unless the user types the given words.
func confirmRisk(cmd *cobra.Command, consequence, words string) error {
	typed, err := askFor(cmd.Context(), cmd, consequence+" ", words)
	if err != nil || typed != words {
		return exit.Misuse(errors.New("not confirmed, nothing was done; use --yes in scripts"))
	}
	return nil
}

// askFor prints a preface, asks the user to type some words, and returns the line that was typed. It reads byte by
// byte, so that it consumes no input after that line.
func askFor(ctx context.Context, cmd *cobra.Command, preface, words string) (string, error) {
	fmt.Fprintf(cmd.ErrOrStderr(), "%sType %q to go on: ", preface, words)
	in := bulk.Interruptible(ctx, cmd.InOrStdin())
	var line []byte
	for one := make([]byte, 1); len(line) < maxAnswerBytes; line = append(line, one[0]) {
		if _, err := io.ReadFull(in, one); err != nil {
			fmt.Fprintln(cmd.ErrOrStderr())
			return strings.TrimSpace(string(line)), err
		}
		if one[0] == '\n' {
			break
		}
	}
	return strings.TrimSpace(string(line)), nil
}
