package rollout

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	// commandTimeout is above the longest installation, in which a store waits for its turn to stop.
	commandTimeout = 15 * time.Minute
	// asRoot begins a command line. sudo must not ask for a password, because its input is a bundle.
	asRoot = `$([ "$(id -u)" = 0 ] || echo sudo -n) `
	// The exit codes of ssh without a connection, of a shell without the program, and of miructl without the verb.
	codeNoConnection, codeNoProgram, codeUsage = 255, 127, 2
)

// ErrUnreachable means that no command could be run on a machine.
var ErrUnreachable = errors.New("ssh cannot log in")

// Machines runs miructl on the machines of a cluster.
type Machines interface {
	// Describe takes "" for this machine.
	Describe(ctx context.Context, host string, setup bool) (bundle.Description, error)
	Install(ctx context.Context, b bundle.Written) error
}

// Shell reaches machines with the system's ssh, so that its configuration and agent apply.
type Shell struct {
	// Progress gets the output of installations.
	Progress io.Writer
}

// Describe implements Machines.
func (s Shell) Describe(ctx context.Context, host string, setup bool) (bundle.Description, error) {
	out, _, err := s.run(ctx, host, fmt.Sprintf("cluster describe-machine --secrets=%t -o json", setup), nil)
	if exit := new(exec.ExitError); errors.As(err, &exit) && (exit.ExitCode() == codeNoProgram || exit.ExitCode() == codeUsage) {
		err = fmt.Errorf("%w\nInstall the package of this miructl's release there", err)
	}
	if err != nil {
		return bundle.Description{}, err
	}
	return parseDescription(host, out)
}

// parseDescription skips what a login script has printed before it.
func parseDescription(source string, text []byte) (d bundle.Description, err error) {
	if json.Unmarshal(text[max(0, bytes.IndexByte(text, '{')):], &d) != nil {
		return d, fmt.Errorf("%s: expected the output of miructl cluster describe-machine -o json, in UTF-8", source)
	}
	return d, nil
}

// Install implements Machines.
func (s Shell) Install(ctx context.Context, b bundle.Written) error {
	file, err := os.Open(b.File)
	if err != nil {
		return err
	}
	defer file.Close()
	out, warnings, err := s.run(ctx, b.Host, "cluster install -", file)
	for line := range strings.Lines(string(out) + warnings) {
		fmt.Fprint(s.Progress, "  ", line)
	}
	return err
}

func (Shell) run(ctx context.Context, host, args string, in io.Reader) (out []byte, warnings string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ssh", "-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=15", host, asRoot+"miructl "+args)
	if host == "" || bundle.IsLocal(ctx, host) == nil {
		self, err := os.Executable()
		if err != nil {
			return nil, "", err
		}
		cmd = exec.CommandContext(ctx, "sh", "-c", "exec "+asRoot+`"$0" `+args, self)
	}
	var complaint strings.Builder
	// A shared connection of ssh can hold the pipes open after the command has ended.
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = in, &complaint, 5*time.Second
	if out, err = cmd.Output(); err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return out, complaint.String(), nil
	}
	if cmd.ProcessState.ExitCode() == codeNoConnection {
		err = ErrUnreachable
	}
	return nil, "", fmt.Errorf("%s: %w: %s", cmp.Or(host, "this machine"), err, strings.TrimSpace(complaint.String()))
}
