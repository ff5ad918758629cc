package cluster

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// host is an sh process that starts daemons, either on this machine or on a remote machine through ssh.
//
// Commands reach sh through a pipe, so they work whichever login shell the remote user has. When the pipe closes, sh
// kills its daemons and removes their directories. This cleanup happens even if miruload is killed, or the ssh
// connection breaks.
type host struct {
	name    string
	shell   *proc.Child
	in, out *os.File
	lines   *bufio.Reader // buffers the shell's output
	// marker is a random text that the shell prints after each command, to mark the end of the command's output.
	marker   string
	warnings io.Writer

	// ip is the IP address on which this host's daemons listen.
	ip       string
	raftLogs string // the directory on tmpfs for the stores' Raft logs
	daemons  []daemon
}

type daemon struct {
	usage.Process
	name string // the daemon's name, which is also the name of its log file
}

const (
	// commandTimeout bounds one shell command. It is long enough for an ssh login, and for deleting the daemons' data
	// directories.
	commandTimeout = time.Minute
	// maxOutputLines is the most lines of output that are accepted from one shell command. It leaves room for
	// messages from the user's login scripts, which arrive with the first command's output.
	maxOutputLines = 1000
)

// openHost starts a shell, and connects pipes to its input and output. The argument "shell" is the command to run:
// sh, or ssh for a remote machine.
func openHost(name string, shell proc.Spec, warnings io.Writer) (_ *host, err error) {
	h := &host{name: name, marker: rand.Text(), warnings: warnings}
	if shell.Stdin, h.in, err = os.Pipe(); err != nil {
		return nil, err
	}
	defer shell.Stdin.Close() // once started, the shell has its own copy of this end of the pipe
	if h.out, shell.Stdout, err = os.Pipe(); err != nil {
		return nil, errors.Join(err, h.in.Close())
	}
	defer shell.Stdout.Close()
	if h.shell, err = proc.Start(shell); err != nil {
		return nil, errors.Join(err, h.in.Close(), h.out.Close())
	}
	h.lines = bufio.NewReader(h.out)
	return h, nil
}

// cleanUpAtExit is a script for the shell that starts a machine's daemons. It sets a trap that kills the daemons and
// removes their data when the shell exits.
//
// An unrelated process may have reused the pid of a dead daemon. So the trap kills a process only if it is a child of
// the shell.
const cleanUpAtExit = `
pids='' data='' logs='' bin=''
finish() {
	trap '' HUP INT TERM PIPE
	for pid in $pids; do
		read -r _ _ _ parent _ <"/proc/$pid/stat" && [ "$parent" = $$ ] && kill -9 "$pid"
	done 2>/dev/null
	wait
	cd / && rm -rf ${data:+"$data"} ${logs:+"$logs"}
	exit $?
}
trap finish EXIT
trap 'exit 1' HUP INT TERM PIPE
unset CDPATH $(env | sed -n 's/^\(MIRUVOR_[A-Z0-9_]*\)=.*/\1/p')`

// prepare sets up the host's shell for starting daemons. It creates temporary directories for the data and the Raft
// logs, and changes into the data directory. If binDir is empty, the daemons' binaries are looked up on the PATH.
func (h *host) prepare(ctx context.Context, binDir, dataParent string) (err error) {
	// When ctx ends, interrupt any read of the shell's output. The error of SetReadDeadline can be ignored, because
	// h.out is a pipe, and pipes support deadlines.
	defer context.AfterFunc(ctx, func() { _ = h.out.SetReadDeadline(time.Now()) })()
	if _, err := h.do(cleanUpAtExit); err != nil {
		return err
	}
	if binDir != "" {
		if _, err := h.do("bin=$(cd -- " + proc.Quote(binDir) + " && pwd)/"); err != nil {
			return fmt.Errorf("find the daemons: %w", err)
		}
	}
	h.raftLogs, err = h.do("cd -- " + proc.Quote(dataParent) + ` && data=$(mktemp -d "$PWD/miruload-XXXXXXXX") && cd "$data" &&
		logs=$(mktemp -d /dev/shm/miruload-XXXXXXXX) && echo "$logs"`)
	if err != nil {
		return fmt.Errorf("make the directories: %w", err)
	}
	return nil
}

// The method "do" runs a shell script on the host. It returns the script's output, trimmed of white space.
func (h *host) do(script string) (string, error) {
	if err := h.out.SetReadDeadline(time.Now().Add(commandTimeout)); err != nil {
		return "", err
	}
	if _, err := fmt.Fprintf(h.in, "{\n%s\n} </dev/null 2>&1; printf '\\n%s%%d\\n' $?\n", script, h.marker); err != nil {
		return "", h.lost(err)
	}
	var lines []string
	for range maxOutputLines {
		line, _, err := h.lines.ReadLine()
		if err != nil {
			return "", h.lost(err)
		}
		status, last := strings.CutPrefix(string(line), h.marker)
		if !last {
			lines = append(lines, string(line))
			continue
		}
		output := strings.TrimSpace(strings.Join(lines, "\n"))
		if status != "0" {
			return "", fmt.Errorf("%s: %s", h.name, output)
		}
		return output, nil
	}
	return "", fmt.Errorf("%s: the shell printed over %d lines: make its login scripts quiet", h.name, maxOutputLines)
}

func (h *host) lost(cause error) error {
	return fmt.Errorf("%s: the shell does not answer (%w): %s", h.name, cause, proc.Tail(h.shell.Spec.Log, 10))
}

// start runs a daemon in the background. "wrapper" is an optional prefix for the daemon's command line. The wrapper
// must exec the daemon, so that the pid stays the same. miruload uses this pid to measure and kill the daemon.
func (h *host) start(kind, name string, wrapper, args []string) (usage.Process, error) {
	command := `"$bin"` + proc.Spec{Path: "miruvor-" + kind, Args: args}.Command()
	if len(wrapper) > 0 {
		command = proc.Spec{Path: wrapper[0], Args: wrapper[1:]}.Command() + " " + command
	}
	output, err := h.do(command + " >" + proc.Quote(name+".log") + ` 2>&1 & pids="$pids $!"; echo $!`)
	if err != nil {
		return usage.Process{}, err
	}
	pid, err := strconv.Atoi(output)
	if err != nil {
		return usage.Process{}, fmt.Errorf("%s: start %s: %w", h.name, name, err)
	}
	p := usage.Process{Kind: kind, PID: pid, Host: h}
	h.daemons = append(h.daemons, daemon{p, name})
	return p, nil
}

// ReadFile reads a small text file on the host's machine. It uses only shell builtins, so it starts no process there.
func (h *host) ReadFile(path string) ([]byte, error) {
	text, err := h.do(`while IFS= read -r line; do printf '%s\n' "$line"; done <` + proc.Quote(path))
	return []byte(text), err
}

func (h *host) checkRunning() error {
	for _, d := range h.daemons {
		_, cause := usage.Take([]usage.Process{d.Process})
		if cause == nil {
			continue
		}
		tail, err := h.do("tail -n 10 " + proc.Quote(d.name+".log"))
		if err != nil {
			return err
		}
		return fmt.Errorf("%s on %s ended (%w):\n%s", d.name, h.name, cause, tail)
	}
	return nil
}

// close stops the daemons of one machine and removes their data. To do so, it ends the shell that started them, which
// cleans up as it exits. A warning is printed if the shell fails or does not exit in time.
func (h *host) close() {
	defer h.out.Close()
	h.in.Close()
	if h.raftLogs != "" {
		select {
		case <-h.shell.Done():
		case <-time.After(commandTimeout):
		}
		if how, _ := h.shell.Ended(); how != "exit status 0" {
			fmt.Fprintf(h.warnings, "warning: %s has not confirmed its cleanup: look there for daemons, and for directories named miruload-*. %s\n",
				h.name, proc.Tail(h.shell.Spec.Log, 3))
		}
	}
	proc.Stop(context.Background(), peerGrace, h.shell.Running())
}
