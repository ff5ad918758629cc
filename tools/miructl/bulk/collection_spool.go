package bulk

import (
	"bufio"
	"encoding/binary"
	"io"
	"iter"
	"os"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// AppendPiece encodes a chunk of a collection's elements, and appends it to b. The key's version and expiry are left
// out.
func AppendPiece(b []byte, p client.Piece) []byte {
	whole := collection.Piece{Type: collection.Type(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]collection.Element, len(p.Elements))}
	for i, e := range p.Elements {
		whole.Elements[i] = collection.Element(e)
	}
	return collection.AppendPiece(b, &whole)
}

// ParsePiece decodes a chunk of a collection's elements. The returned elements share memory with b.
func ParsePiece(b []byte) (client.Piece, error) {
	p, err := collection.ParsePiece(b)
	return PieceOf(p), err
}

// PieceOf converts a collection.Piece to the equivalent type of the Go client.
func PieceOf(p collection.Piece) client.Piece {
	converted := client.Piece{Type: client.Type(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]client.Element, len(p.Elements))}
	for i, e := range p.Elements {
		converted.Elements[i] = client.Element(e)
	}
	return converted
}

// Spool is a temporary file. One goroutine writes the file. After Flush, any goroutine may read it.
type Spool struct {
	*bufio.Writer
	file *os.File
	// End is the offset in the file at which the next call of AddPiece writes.
	End int64
}

// NewSpool creates an empty temporary file, with a buffered writer.
func NewSpool() (*Spool, error) {
	file, err := os.CreateTemp(tempDir(), "miructl-*")
	if err != nil {
		return nil, err
	}
	// Unlink the file at once, so that a killed process leaves no copy of the data. On Windows this fails for an open
	// file, and Spool.Close removes the file instead.
	_ = os.Remove(file.Name())
	return &Spool{Writer: bufio.NewWriter(file), file: file}, nil
}

// Close removes the file.
func (s *Spool) Close() {
	s.file.Close()
	_ = os.Remove(s.file.Name())
}

// ReadAt implements io.ReaderAt.
func (s *Spool) ReadAt(b []byte, at int64) (int, error) { return s.file.ReadAt(b, at) }

// File returns the file, which still belongs to the Spool.
func (s *Spool) File() *os.File { return s.file }

const lengthBytes = 4

// AddPiece appends a chunk of a collection's elements to the file, with a length prefix.
func (s *Spool) AddPiece(p client.Piece) error {
	framed := AppendPiece(make([]byte, lengthBytes), p)
	binary.BigEndian.PutUint32(framed, uint32(len(framed)-lengthBytes))
	s.End += int64(len(framed))
	_, err := s.Write(framed)
	return err
}

// Pieces reads back the collection that begins at the given offset in the file, in the chunks that AddPiece wrote. It
// stops after the collection's last chunk, or after an error.
func (s *Spool) Pieces(at int64) iter.Seq2[client.Piece, error] {
	return func(yield func(client.Piece, error) bool) {
		from := io.NewSectionReader(s.file, at, s.End-at)
		for {
			p, err := readPiece(from)
			if !yield(p, err) || err != nil || p.Last {
				return
			}
		}
	}
}

func readPiece(from io.Reader) (client.Piece, error) {
	var length [lengthBytes]byte
	if _, err := io.ReadFull(from, length[:]); err != nil {
		return client.Piece{}, err
	}
	encoded := make([]byte, binary.BigEndian.Uint32(length[:]))
	if _, err := io.ReadFull(from, encoded); err != nil {
		return client.Piece{}, err
	}
	return ParsePiece(encoded)
}
