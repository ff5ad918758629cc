package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// recordFile is the input of kv load and kv verify.
type recordFile struct {
	records *kvtext.Reader
	size    int64 // -1 if it is not known
	close   func()
}

// openRecords opens a file, or standard input for "-". It checks a regular
// file to its end first; a pipe can be read only once.
func openRecords(cmd *cobra.Command, path string, o kvtext.Options) (recordFile, error) {
	o.Name = path
	o.Warn = func(message string) { warnf(cmd, "%s", message) }
	source, closeSource := cmd.InOrStdin(), func() {}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return recordFile{}, err
		}
		source, closeSource = f, func() { f.Close() }
	}
	rest, regular := restOfFile(source)
	if !regular {
		stream, stop := interruptible(cmd.Context(), source)
		return recordFile{kvtext.NewReader(stream, o), -1, func() { stop(); closeSource() }}, nil
	}
	if err := checkRecords(cmd.Context(), kvtext.NewReader(rest, o)); err != nil {
		closeSource()
		return recordFile{}, fmt.Errorf("nothing was written: %w", err)
	}
	o.Warn = nil // the check has warned
	return recordFile{kvtext.NewReader(source, o), rest.Size(), closeSource}, nil
}

// restOfFile returns the unread part of a regular file. Reading it does not
// move the position of the file.
func restOfFile(source io.Reader) (*io.SectionReader, bool) {
	f, ok := source.(*os.File)
	if !ok {
		return nil, false
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, false
	}
	at, err := f.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(f, at, info.Size()-at), err == nil
}

func checkRecords(ctx context.Context, records *kvtext.Reader) error {
	for ctx.Err() == nil {
		if _, err := records.Next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// interruptible returns a reader that fails when ctx ends. A read of a terminal
// or a pipe cannot be cancelled, so it runs in a goroutine, which ends with
// that read or with the process.
func interruptible(ctx context.Context, source io.Reader) (_ io.Reader, stop func()) {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, source)
		w.CloseWithError(err)
	}()
	cancel := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	return r, func() {
		cancel()
		r.Close()
	}
}

// readValue reads all of standard input as a value.
func readValue(cmd *cobra.Command) ([]byte, error) {
	in, stop := interruptible(cmd.Context(), cmd.InOrStdin())
	defer stop()
	value, err := io.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("read the value from standard input: %w", err)
	}
	return value, nil
}
