package importer

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Database holds an import's options for the numbered databases of Redis. The options select one database or all of
// them, and name the destination in Miruvor.
type Database struct {
	// Number is the number of the Redis database to import. The field "Into" is the destination: a namespace and a
	// database in Miruvor.
	Number int
	Into   keyspace.Keyspace
	// Chosen is true if the user has set Number explicitly, with --db. The source's other databases are then ignored.
	Chosen bool
	// OneNode says that the user imports each master of a Redis Cluster separately, so the others are no omission.
	OneNode bool
	// InUse says that the import goes on if the server is written to. Each key is then still read as one version.
	InUse bool
	// HasDatabases reports whether the destination cluster supports databases other than 0. For an import
	// without --db:
	//   - If it is true, the source's other databases are copied too, and keep their numbers.
	//   - If it is false, or HasDatabases is nil, those databases are skipped. The import's summary tells the user
	//     so.
	//
	// Libraries of functions need it too, because their key has a reserved prefix.
	HasDatabases func() bool
}

func (d Database) hasDatabases() bool { return d.HasDatabases != nil && d.HasDatabases() }

// fate is what an import does with the keys of one of the source's databases.
type fate int

const (
	copiedDatabase fate = iota
	ignoredDatabase
	omittedDatabase
)

// enterDatabase prepares the dataset for the keys of the source's database with the given number. leaveDatabase must
// follow them.
func (s *Dataset) enterDatabase(d Database, number int) fate {
	switch {
	case number == d.Number:
		s.into = d.Into
	case d.Chosen:
		if !slices.Contains(s.Ignored, number) {
			s.Ignored = append(s.Ignored, number)
		}
		return ignoredDatabase
	case number < keyspace.Databases && d.hasDatabases():
		s.into = d.Into.Namespace.Database(number)
		s.kindSuffix = " in database " + strconv.Itoa(number)
	default:
		return omittedDatabase
	}
	s.keyPrefix = s.into.Prefix()
	return copiedDatabase
}

func (s *Dataset) leaveDatabase() {
	s.kindSuffix = ""
	keys := s.Keys
	for _, d := range s.Databases {
		keys -= d.Keys
	}
	// The files of some other servers return to a database.
	if i := slices.IndexFunc(s.Databases, func(d DatabaseKeys) bool { return d.Database == s.into.DB }); i >= 0 {
		s.Databases[i].Keys += keys
	} else if keys > 0 {
		s.Databases = append(s.Databases, DatabaseKeys{Database: s.into.DB, Keys: keys})
	}
}

func (s *Dataset) omitOfDatabase(number int, key string) {
	s.omit("key of database "+strconv.Itoa(number), key)
}

// omitIfReserved omits a key of the root's database 0 that has the prefix of another namespace or database, where it
// would appear. It reports whether it has done so.
func (s *Dataset) omitIfReserved(key string) bool {
	reserved := len(s.keyPrefix) == 0 && keyspace.Reserved([]byte(key))
	if reserved {
		s.omit("key with a prefix that the root reserves", key)
	}
	return reserved
}

func (r *Redis) readDatabases(ctx context.Context, prefix string, to *Dataset) error {
	for _, number := range append([]int{r.database.Number}, r.otherDatabases()...) {
		if err := r.readDatabase(ctx, number, prefix, to); err != nil {
			return err
		}
	}
	return nil
}

// otherDatabases returns the numbers of the Redis databases that hold keys. It leaves out the import's main database,
// r.database.Number.
func (r *Redis) otherDatabases() (numbers []int) {
	for field := range r.info {
		digits, isDatabase := strings.CutPrefix(field, "db")
		if number, err := strconv.Atoi(digits); isDatabase && err == nil && number != r.database.Number {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// selected returns a new reader for the given database of the same server. The caller must close the reader.
func (r *Redis) selected(number int) *Redis {
	one := NewRedis(r.connection, Database{Number: number, InUse: r.database.InUse})
	one.info = r.info
	return one
}

func (r *Redis) readDatabase(ctx context.Context, number int, prefix string, to *Dataset) error {
	fate := to.enterDatabase(r.database, number)
	defer to.leaveDatabase()
	if fate == ignoredDatabase {
		return nil
	}
	one := r.selected(number)
	defer one.Close()
	return scan(ctx, one.client, prefix, func(keys []string) error {
		if fate == copiedDatabase {
			return one.readPage(ctx, slices.DeleteFunc(keys, to.omitIfReserved), to)
		}
		for _, key := range keys {
			to.omitOfDatabase(number, key)
		}
		return nil
	})
}
