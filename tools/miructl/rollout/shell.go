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
	"regexp"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

const (
	// commandTimeout bounds a command on a machine. It is this long because an installation may have to wait for
	// permission to stop the machine's store.
	commandTimeout = 15 * time.Minute
	// describeTimeout bounds the command that asks a machine what it has installed. It leaves the user time to answer
	// an ssh prompt.
	describeTimeout = time.Minute
	// asRoot is the prefix that runs a shell command as root. The flag -n keeps sudo from asking for a password. A
	// password could not be entered, because standard input carries the file that is being installed.
	asRoot = `$([ "$(id -u)" = 0 ] || echo sudo -n) `
	// miructl finds the program in the user's PATH. On Red Hat's family, that of sudo lacks /usr/local/bin.
	miructl = `"$(command -v miructl || echo miructl)" `
	// codeUsage is miructl's exit code for a usage error. If `cluster describe-machine` exits with this code, the
	// machine's miructl is too old to know that command.
	codeUsage = 2
)

var errOlderRelease = errors.New("upgrade that machine to the release of this miructl first")

// Machines is an interface for running miructl on the machines of a cluster.
type Machines interface {
	// Describe reports what is installed on a host. An empty host means the local machine.
	Describe(ctx context.Context, host string, q bundle.Query) (bundle.Description, error)
	Install(ctx context.Context, b bundle.Written) error
}

// Shell reaches machines with the system's ssh program, so that the user's ssh configuration and ssh agent apply.
type Shell struct {
	// Progress receives the output of `miructl cluster install` from each machine.
	Progress io.Writer
}

// Describe implements Machines.
func (s Shell) Describe(ctx context.Context, host string, q bundle.Query) (bundle.Description, error) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	args := fmt.Sprintf("cluster describe-machine --secrets=%t -o json", q.Setup)
	if q.BackupDir != "" {
		args += " --backup='" + q.BackupDir + "'" // A plan's location has no quotes.
	}
	out, _, err := s.run(ctx, host, args, nil)
	if exit := new(exec.ExitError); errors.As(err, &exit) && exit.ExitCode() == codeUsage {
		err = fmt.Errorf("%w: %w", err, errOlderRelease)
	}
	if err != nil {
		return bundle.Description{}, err
	}
	return parseDescription(host, out)
}

var descriptionStart = regexp.MustCompile(`(?s)\{\s*"cluster".*`)

// parseDescription parses the JSON output of `cluster describe-machine`. It skips any text that a login script has
// printed around the JSON.
func parseDescription(source string, text []byte) (d bundle.Description, err error) {
	if json.NewDecoder(bytes.NewReader(descriptionStart.Find(text))).Decode(&d) != nil {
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
	cmd := exec.CommandContext(ctx, "ssh", "-o", "RequestTTY=no", "-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=15", host, asRoot+miructl+args)
	if host == "" || bundle.IsLocal(ctx, host) == nil {
		self, err := os.Executable()
		if err != nil {
			return nil, "", err
		}
		cmd = exec.CommandContext(ctx, "sh", "-c", "exec "+asRoot+`"$0" `+args, self)
	}
	var complaint strings.Builder
	// Set WaitDelay, so that cmd.Output does not hang after the command has ended. A multiplexed ssh connection can
	// keep the output pipes open.
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = in, &complaint, 5*time.Second
	if out, err = cmd.Output(); err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return out, complaint.String(), nil
	}
	return nil, "", fmt.Errorf("%s (%w): %s", cmp.Or(host, "this machine"), cmp.Or(ctx.Err(), err), strings.TrimSpace(complaint.String()))
}
