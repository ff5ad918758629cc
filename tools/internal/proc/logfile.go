package proc

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// Rotation limits the size of the log files of child processes. It copies a log to file.1 and truncates the original
// in place. A few lines may be lost between the copy and the truncation.
//
// The loss could be avoided if the parent read the output from a pipe and wrote the files itself. But then a child
// could not keep logging after its parent has exited.
type Rotation struct {
	MaxBytes int64         // the size at which a log is rotated, default 32 MiB
	Keep     int           // old files kept for each log, default 3
	Every    time.Duration // how often the sizes are checked, default 10 s
}

func (r Rotation) withDefaults() Rotation {
	if r.MaxBytes == 0 {
		r.MaxBytes = 32 << 20
	}
	if r.Keep == 0 {
		r.Keep = 3
	}
	if r.Every == 0 {
		r.Every = 10 * time.Second
	}
	return r
}

// Run rotates the files until ctx ends. It stops at the first error, because a failed rotation means that the disk is
// full or gone.
func (r Rotation) Run(ctx context.Context, files []string) error {
	r = r.withDefaults()
	look := time.NewTicker(r.Every)
	defer look.Stop()
	for {
		for _, f := range files {
			if err := r.rotate(f); err != nil {
				return fmt.Errorf("rotate %s: %w", f, err)
			}
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (r Rotation) rotate(file string) error {
	info, err := os.Stat(file)
	if os.IsNotExist(err) || (err == nil && info.Size() < r.MaxBytes) {
		return nil
	}
	if err != nil {
		return err
	}
	for i := r.Keep - 1; i >= 1; i-- {
		if err := os.Rename(numbered(file, i), numbered(file, i+1)); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	if err := copyFile(numbered(file, 1), file); err != nil {
		return err
	}
	return os.Truncate(file, 0)
}

func numbered(file string, i int) string { return fmt.Sprintf("%s.%d", file, i) }

func copyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		out.Close()
		return err
	}
	return out.Close()
}

// Tail returns the last n lines of a file, at most 16 KiB.
func Tail(file string, n int) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	const most = 16 << 10
	if info, err := f.Stat(); err == nil && info.Size() > most {
		if _, err := f.Seek(-most, io.SeekEnd); err != nil {
			return ""
		}
	}
	text, err := io.ReadAll(io.LimitReader(f, most))
	if err != nil {
		return ""
	}
	return lastLines(string(text), n)
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
