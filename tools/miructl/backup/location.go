package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Location is a directory, or a prefix in S3, that holds the files of a backup. It may also hold other entries, which
// this package never touches.
type Location interface {
	// String returns the location as the user has named it.
	String() string
	// PartBytes returns the size at which a backup should close a data file and begin the next, if it has that many already.
	PartBytes(earlier int) int64
	// List returns the size of each entry whose name matches. It sees every write that has
	// returned, also those of other processes.
	List(ctx context.Context, match func(name string) bool) (map[string]int64, error)
	// NamesAfter returns one page of the alphabetical listing, starting after the given name. The names within the
	// page may be in any order. "more" reports whether further pages may follow.
	NamesAfter(ctx context.Context, after string) (names []string, more bool, err error)
	// Open opens a file for reading. The error for a missing file is fs.ErrNotExist.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// WriteFile stores a small file atomically and durably.
	WriteFile(ctx context.Context, name string, data []byte) error
	// Create begins to write a file, which may grow to about PartBytes. It replaces a file of the same name.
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

// claim makes this backup the only writer of its location. It writes a file with a random name, and goes on only if a
// listing then shows no other file of a backup. Of two backups, the one that lists later sees the other's file, so at
// most one goes on.
//
// This needs no conditional write, which some S3 servers ignore. The file is left in place, so that a backup needs no
// right to delete.
func (c *creation) claim(ctx context.Context) error {
	name := "miruvor-" + strings.ToLower(rand.Text()) + ".claim"
	// This first check avoids leaving a .claim file in a location that already holds a backup.
	if err := c.mustBeAlone(ctx, name); err != nil {
		return err
	}
	if err := c.writeFile(ctx, name, []byte("This file keeps other backups out of this location.\n")); err != nil {
		return err
	}
	return c.mustBeAlone(ctx, name)
}

// mustBeAlone fails if the location holds any file of another backup. "claim" names the file with which this backup
// reserves the location, and that file is ignored.
func (c *creation) mustBeAlone(ctx context.Context, claim string) error {
	others, err := c.to.List(ctx, func(name string) bool { return name != claim && ownFile.MatchString(name) })
	if err != nil || len(others) == 0 {
		return err
	}
	if _, complete := others[manifestName]; complete {
		return fmt.Errorf("%s holds a backup already: choose another location", c.to)
	}
	return fmt.Errorf("%s holds %s of a backup that is running or was cut off: choose another location, or remove the files of that backup",
		c.to, slices.Min(slices.Collect(maps.Keys(others))))
}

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
