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
	// HasDatabases reports whether the destination cluster supports databases other than 0. The answer matters only
	// for an import without --db:
	//   - If it is true, the source's other databases are copied too, and keep their numbers.
	//   - If it is false, or HasDatabases is nil, those databases are skipped. The import's summary tells the user
	//     so.
	HasDatabases func() bool
}

func (r *Redis) readDatabases(ctx context.Context, prefix string, to *Snapshot) error {
	if err := r.readDatabase(ctx, r.database.Number, r.database.Into, prefix, to); err != nil {
		return err
	}
	for _, number := range r.otherDatabases() {
		var err error
		switch d := r.database; {
		case d.Chosen:
			to.Ignored = append(to.Ignored, number)
		case number < keyspace.Databases && d.HasDatabases != nil && d.HasDatabases():
			err = r.readDatabase(ctx, number, d.Into.Namespace.Database(number), prefix, to)
		default:
			err = r.omitDatabase(ctx, number, prefix, to)
		}
		if err != nil {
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
	one := newRedis(r.network, r.connection, Database{Number: number})
	one.info = r.info
	return one
}

func (r *Redis) readDatabase(ctx context.Context, number int, into keyspace.Keyspace, prefix string, to *Snapshot) error {
	one := r.selected(number)
	defer one.Close()
	to.keyPrefix = into.Prefix()
	to.kindSuffix = ""
	if number != r.database.Number {
		to.kindSuffix = " in database " + strconv.Itoa(number)
	}
	before := to.Keys
	err := scan(ctx, one.client, prefix, func(keys []string) error {
		if len(to.keyPrefix) == 0 {
			keys = omitReserved(keys, to)
		}
		return one.readPage(ctx, keys, to)
	})
	to.kindSuffix = ""
	if keys := to.Keys - before; keys > 0 {
		to.Databases = append(to.Databases, DatabaseKeys{Database: into.DB, Keys: keys})
	}
	return err
}

// omitReserved removes the keys with a reserved prefix, and records them as omitted. Miruvor uses those prefixes to
// store the keys of namespaces and numbered databases. If such a key were imported into the root namespace, it would
// appear in another namespace or database.
func omitReserved(keys []string, to *Snapshot) []string {
	return slices.DeleteFunc(keys, func(key string) bool {
		reserved := keyspace.Reserved([]byte(key))
		if reserved {
			to.omit("key with a prefix that the root reserves", key)
		}
		return reserved
	})
}

func (r *Redis) omitDatabase(ctx context.Context, number int, prefix string, to *Snapshot) error {
	one := r.selected(number)
	defer one.Close()
	return scan(ctx, one.client, prefix, func(keys []string) error {
		for _, key := range keys {
			to.omit("key of database "+strconv.Itoa(number), key)
		}
		return nil
	})
}
