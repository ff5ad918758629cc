package cli

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
)

// dialog implements admin.Terminal on the standard input and standard error of a command.
type dialog struct{ cmd *cobra.Command }

func (d dialog) Notef(format string, args ...any) { d.cmd.PrintErrln(fmt.Sprintf(format, args...)) }

func (d dialog) Warnf(format string, args ...any) { warnf(d.cmd, format, args...) }

func (d dialog) Confirm(words string) error { return confirm(d.cmd, words) }

func (d dialog) ShowBytes(total int64, done func() int64) (finish func()) {
	return draw(d.cmd.ErrOrStderr(), total, done)
}

func (d dialog) ShowKeys(label string, total int64, done func() int64) (finish func()) {
	return draw(d.cmd.ErrOrStderr(), total, done, append(slices.Clone(inKeys), progressbar.OptionSetDescription(label))...)
}

func (d dialog) BeginStep(step string, total int64, done func() int64) (finish func()) {
	d.cmd.PrintErrln(step)
	if total == 0 {
		return func() {}
	}
	return draw(d.cmd.ErrOrStderr(), total, done, append(slices.Clone(inKeys), progressbar.OptionSetItsString("items"))...)
}

// logOf returns a logger that writes to standard error, for long-running commands such as those under `standby`.
func logOf(cmd *cobra.Command) *slog.Logger {
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
}

// inKeys makes a progress bar count keys instead of bytes.
var inKeys = []progressbar.Option{
	progressbar.OptionShowBytes(false), progressbar.OptionShowCount(),
	progressbar.OptionShowIts(), progressbar.OptionSetItsString("keys"),
}

// draw shows a progress bar until the returned function is called. It shows nothing unless the writer is a terminal.
// done() returns the progress so far, and "size" is the total, or -1 if unknown. Both are in bytes, unless the
// options say otherwise.
func draw(to io.Writer, size int64, done func() int64, options ...progressbar.Option) (finish func()) {
	terminal, ok := terminalOf(to)
	if !ok {
		return func() {}
	}
	bar := progressbar.NewOptions64(size, append([]progressbar.Option{
		progressbar.OptionSetWriter(terminal),
		progressbar.OptionShowBytes(true),
		progressbar.OptionSetPredictTime(true),
		progressbar.OptionSetWidth(40),
		progressbar.OptionClearOnFinish(),
	}, options...)...)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		look := time.NewTicker(100 * time.Millisecond)
		defer look.Stop()
		for {
			select {
			case <-look.C:
				n := done()
				if size >= 0 && n > size { // The expected total was only an estimate. Raise it if the progress has passed it.
					size = n + n/10 + 1
					bar.ChangeMax64(size)
				}
				_ = bar.Set64(n)
			case <-stop:
				_ = bar.Finish()
				return
			}
		}
	}()
	return func() {
		close(stop)
		<-stopped
	}
}
