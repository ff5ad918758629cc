package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Input is the input of kv load and kv verify.
type Input struct {
	Records *kvtext.Reader
	Size    int64 // the size in bytes, or -1 if it is not known
	Close   func()
}

// OpenInput opens a file of records, or stdin if the path is "-". If the input is a regular file, OpenInput checks
// all its lines first, so that a malformed line is found before any write. A pipe cannot be checked in advance.
func OpenInput(ctx context.Context, path string, stdin io.Reader, o kvtext.Options) (Input, error) {
	o.Name = path
	source, closeSource := stdin, func() {}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return Input{}, err
		}
		source, closeSource = f, func() { f.Close() }
	}
	rest, regular := restOfFile(source)
	if !regular {
		return Input{kvtext.NewReader(Interruptible(ctx, source), o), -1, closeSource}, nil
	}
	if err := checkRecords(ctx, kvtext.NewReader(rest, o)); err != nil {
		closeSource()
		return Input{}, fmt.Errorf("nothing was written: %w", err)
	}
	o.Warn = nil // the first pass has already printed the warnings
	return Input{kvtext.NewReader(source, o), rest.Size(), closeSource}, nil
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
