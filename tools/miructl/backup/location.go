package backup

import (
	"context"
	"io"
	"regexp"
	"strings"
)

// Location is a directory, or a prefix in S3, that holds the files of a backup. It may also hold other entries, which
// this package never touches. If a write or removal may take effect after its call, the location calls
// [NoteUnknownOutcome].
type Location interface {
	// String returns the location as the user has named it.
	String() string
	// PartBytes returns the size at which a backup should close a data file and begin the next, if it has that many already.
	PartBytes(earlier int) int64
	// List returns the size of each entry whose name matches. It sees every write that has
	// returned, also those of other processes.
	List(ctx context.Context, match func(name string) bool) (map[string]int64, error)
	// Sizes is List for files whose names are known, and begin alike. Its cost does not grow with the location.
	Sizes(ctx context.Context, names ...string) (map[string]int64, error)
	// NamesAfter returns one page of the alphabetical listing, starting after the given name. The names within the
	// page may be in any order. "more" reports whether further pages may follow.
	NamesAfter(ctx context.Context, after string) (names []string, more bool, err error)
	// Open opens a file for reading. The error for a missing file is fs.ErrNotExist.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// WriteFile stores a small file atomically and durably.
	WriteFile(ctx context.Context, name string, data []byte) error
	// Create begins to write a file, which may grow to about PartBytes. If the name is taken, either Create fails
	// with fs.ErrExist, or Commit replaces that file.
	Create(name string) (Writer, error)
	// Remove removes a file, if it exists.
	Remove(ctx context.Context, name string) error
	// Sub returns the location of a subdirectory. The name must not end with a slash. In S3, List returns directory
	// names with a trailing slash, which the caller must remove.
	Sub(name string) Location
}

// Writer is a file that is being written. The caller must end it with either Commit or Abandon.
type Writer interface {
	io.Writer
	// Commit makes the file and its name durable. It may run concurrently with other calls to the location.
	Commit(ctx context.Context) error
	// Abandon closes the file without making it durable. The caller removes it.
	Abandon()
}

// ownFile matches the names of a full backup's files, including half-written ones. The prefix "miruvor" keeps them
// apart from files that scripts add, such as users.json or SHA256SUMS.
var ownFile = regexp.MustCompile(`^(part-\d{6,}|(manifest\.json|miruvor\.sha256|miruvor-[a-z]+\.json|miruvor-[a-z2-7]+\.claim)(\.tmp)?)$`)

// readFile returns the beginning of a file, up to the given number of bytes.
func readFile(ctx context.Context, at Location, name string, limit int64) ([]byte, error) {
	file, err := at.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// pathOf returns the full name of a file, for use in a message.
func pathOf(at Location, name string) string {
	if p, ok := at.(prefixed); ok {
		name = p.prefix + name
	}
	return strings.TrimSuffix(at.String(), "/") + "/" + name
}
