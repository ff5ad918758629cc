package cli

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

const (
	redrawStatusEvery = 250 * time.Millisecond
	logStatusEvery    = 30 * time.Second
)

// asksUser reports whether somebody can see a question and answer it.
func asksUser(cmd *cobra.Command) bool {
	_, visible := terminalOf(cmd.ErrOrStderr())
	return visible && readsTerminal(cmd)
}

func readsTerminal(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// statusLine is a [dialog] with a line of progress. A terminal has it below the notes, and a log gets it now and then.
// Any goroutine may print.
type statusLine struct {
	dialog
	// terminal is nil for a log.
	terminal *os.File
	// printing is a lock. A mutex would stop the simulator's time while a test blocks the output.
	printing chan struct{}
}

func newStatusLine(cmd *cobra.Command) statusLine {
	s := statusLine{dialog: dialog{cmd}, printing: make(chan struct{}, 1)}
	if terminal, ok := terminalOf(cmd.ErrOrStderr()); ok {
		s.terminal = terminal
	}
	return s
}

func (s statusLine) Notef(format string, args ...any) {
	s.replace(func() { s.dialog.Notef(format, args...) })
}

func (s statusLine) Warnf(format string, args ...any) {
	s.replace(func() { s.dialog.Warnf(format, args...) })
}

// replace erases the status, and prints something else.
func (s statusLine) replace(write func()) {
	s.printing <- struct{}{}
	defer func() { <-s.printing }()
	if s.terminal != nil {
		fmt.Fprint(s.terminal, "\r\x1b[K")
	}
	write()
}

// follow shows the status, which must be ASCII, until stop is called.
func (s statusLine) follow(status func() string) (stop func()) {
	every := logStatusEvery
	if s.terminal != nil {
		every = redrawStatusEvery
	}
	done := make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		for {
			select {
			case <-time.After(every):
				s.replace(func() { s.show(status()) })
			case <-done:
				s.replace(func() {})
				return
			}
		}
	})
	return func() {
		close(done)
		showing.Wait()
	}
}

func (s statusLine) show(status string) {
	if status == "" {
		return
	}
	status = "  " + status
	if s.terminal == nil {
		s.dialog.Notef("%s", status)
		return
	}
	// A line that wraps could not be erased.
	if columns, _, err := term.GetSize(int(s.terminal.Fd())); err == nil && columns > 0 {
		status = status[:min(len(status), columns-1)]
	}
	fmt.Fprint(s.terminal, status)
}
